// Definitions as a file: out, and in after a look at what that would change.

import { names, path, request } from "./api.js"
import { fill, h } from "./dom.js"
import { clock, complaint, counted, number } from "./format.js"
import { check, control, field, form } from "./forms.js"
import { list } from "./lists.js"
import { column } from "./page.js"

const outcomes = { changed: "will be updated", new: "will be added", stays: "differs, but will not be changed" }

/** @param {string} vhost empty for the whole cluster */
const source = vhost => "definitions" + (vhost && "/" + path(vhost))

/**
 * As the node writes it: a way through JavaScript would change numbers.
 * @param {string} vhost
 */
const exported = vhost => request("GET", source(vhost), { seconds: 120 })

/** @param {string} title @param {string} whole what no virtual host means */
function scope(title, whole) {
  const select = h("select", { name: "vhost" }, new Option(whole, ""))
  names("vhosts").then(all => all.forEach(name => select.add(new Option("virtual host " + name, name))), () => {})
  return h("label", null, title, select)
}

const exportForm = () => form("Export", "Export", scope("Scope", "the whole cluster"), async ({ vhost }) => {
  const href = URL.createObjectURL(new Blob([await exported(vhost)], { type: "application/json" }))
  const day = new Date().toLocaleDateString("sv"), time = clock(Date.now()).replace(":", "")
  const download = `definitions-${day}-${time}.json`
  h("a", { href, download }).click()
  setTimeout(() => URL.revokeObjectURL(href), 60000)
  return `Exported to ${download}.`
}, { keeps: true })

/** @param {File} file @param {string} vhost */
async function preview(file, vhost) {
  // Few visits need this module, so the first page does not wait for it.
  const { effects, readText } = await import("./preview.js")
  let document
  try {
    document = JSON.parse(await readText(file))
  } catch {
    return h("p", { class: "warn" }, "No preview is available, because this file is not JSON in UTF-8 or UTF-16. ",
      "The import reports the position of the error.")
  }
  const all = effects(document ?? {}, JSON.parse(await exported("")), vhost)
  /** @param {string} outcome */
  const count = outcome => all.filter(effect => effect.outcome === outcome).length
  const rows = all.filter(effect => effect.outcome !== "same").map((effect, place) => ({ ...effect, place }))
  return [
    h("p", { class: "verdict" }, `The import adds ${number(count("new"))} and changes ${number(count("changed"))}; `,
      `${counted(count("same") + count("stays"), "remains", "remain")} unchanged. Nothing is deleted.`),
    !vhost && document?.original_vhost_name != null
      && h("p", { class: "warn" }, "This file was exported from one virtual host. Choose where to import it."),
    rows.length > 0 && list({
      label: "Changes", id: "changes.", source: async () => rows, sort: "outcome", key: row => row.place,
      texts: row => [row.noun, row.name, row.vhost], interval: 60000,
      columns: [
        { title: "Object", kind: "name", sort: "name", value: row => `${row.noun} ${row.name}` },
        { ...column("Effect", "outcome", outcome => Reflect.get(outcomes, outcome)), kind: "name" },
        { ...column("Difference", "details"), kind: "long" }, column("Virtual host", "vhost"),
      ],
    }),
  ]
}

function importForm() {
  const shown = h("div", { class: "wide", "aria-live": "polite" })
  const element = form("Import", "Import", [
    field("File", "file", { type: "file", required: true, accept: ".json,application/json,text/plain" }),
    scope("Into", "the virtual hosts named in the file"), check("Skip unsupported definitions", "skips"), shown,
  ], async ({ file, vhost, skips }) => {
    const query = `?skip-unsupported=${!!skips}`, body = await (await import("./preview.js")).readText(file)
    const { kept, skipped } = JSON.parse(await request("POST", source(vhost) + query, { body, seconds: 600 }))
    fill(shown, [...skipped.map((/** @type {string} */ text) => "Skipped: " + text), ...kept]
      .map(text => h("p", { class: "warn" }, text)))
    return `${file.name} was imported.`
  })
  let asked = 0
  element.addEventListener("change", async event => {
    const file = control(element, "file"), vhost = control(element, "vhost")
    if (event.target !== file && event.target !== vhost) return
    const turn = ++asked
    fill(shown, file.files?.[0] && h("p", { class: "faint", "aria-busy": "true" }, "Comparing …"))
    if (!file.files?.[0]) return
    const content = await preview(file.files[0], vhost.value)
      .catch(error => h("p", { class: "problem" }, "No preview is available: " + complaint(error)))
    if (turn === asked) fill(shown, content)
  })
  element.addEventListener("reset", () => asked++)
  return element
}

export const definitionsPage = () => [
  h("h1", null, "Definitions"),
  h("p", { class: "faint" }, "A definitions file holds users with their password hashes, virtual hosts, policies, ",
    "queues, exchanges and bindings, in RabbitMQ's format. It does not contain messages."),
  h("h2", null, "Export"), exportForm(), h("h2", null, "Import"), importForm(),
]
