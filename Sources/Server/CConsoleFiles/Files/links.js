// Shovels and federation.

import { get, now, path, put, remove } from "./api.js"
import { h } from "./dom.js"
import { counted, duration, number } from "./format.js"
import { action, check, choice, field, form, hostField, jump } from "./forms.js"
import { list } from "./lists.js"
import { column, exchangeLink, figure, link, nodeLink, queueLink, settings } from "./page.js"
import { pairs } from "./pairs.js"
import { isMonitor, isPolicymaker } from "./session.js"
/** @typedef {import("./api.js").Item} Item */
/** @typedef {import("./page.js").Column} Column */
/** @typedef {import("./pairs.js").Known} Known */

/** @type {Record<string, string>} */
const qualities = { running: "good", active: "good", failed: "bad", refused: "warn", blocked: "warn", paused: "warn" }

/** @param {string} member @returns {Column} */
const stateColumn = member => ({
  title: "State", sort: member, kind: "name",
  value: row => [h("b", { class: qualities[row[member]] }, row[member]), row.reason && h("div", null, row.reason)],
})

/** @returns {Column[]} */
const progressColumns = () => [
  { title: "Forwarded", sort: "forwarded", value: row => [
    number(row.forwarded), h("small", null, `${number(row.pending)} pending`), h("small", null, row.guarantee)] },
  figure("Last progress", "last_progress", time => time ? duration(Math.max(now() - time, 1000)) + " ago" : "–"),
  column("Node", "node", nodeLink), column("Virtual host", "vhost"),
]

/** @param {string} address @param {string} what */
const restart = (address, what) =>
  action("Restart", () => remove(address + "/restart"), "The link was restarted.", { label: "Restart " + what })

/**
 * The buttons that pause, resume and delete a definition.
 * @param {string} noun @param {string} component @param {string} source @param {Item} row @param {boolean} isPaused
 */
function controls(noun, component, source, { vhost, name }, isPaused) {
  const [verb, change] = isPaused ? ["Resume", "resume"] : ["Pause", "pause"]
  return [
    action(verb, () => put(`${source}/${path(vhost, name, change)}`, {}), `The ${noun} was ${change}d.`,
      { label: `${verb} ${noun} ${name}` }), " ",
    action("Delete", () => remove(`parameters/${path(component, vhost, name)}`), `The ${noun} was deleted.`,
      { question: `Delete ${noun} ${name}?`, label: `Delete ${noun} ${name}` }), " ",
  ]
}

/** @type {Known} */
const shovelSettings = {
  "src-exchange-key": ["Binding key for a source exchange", "text"],
  "dest-exchange-key": ["Routing key to publish with, instead of each message's own", "text"],
  "src-prefetch-count": ["Maximum number of messages in flight", "number"],
  "src-delete-after": ["Delete the shovel once it has moved the current backlog", ["never", "queue-length"]],
  "reconnect-delay": ["Seconds between attempts to reconnect", "number"],
  "dest-add-forward-headers": ["Add the header x-shovelled to each message", "boolean"],
}

/** @param {string} title @param {string} end */
const endFields = (title, end) => [
  field(title + " URI", end + "URI", { placeholder: "This virtual host" }),
  choice(title + " type", end + "Type", ["queue", "exchange"]),
  field(title + " name", end, { required: end === "src" }),
]

const shovelForm = () => form("New shovel", "Save shovel", [
  field("Name", "name", { required: true }), hostField(), endFields("Source", "src"), endFields("Destination", "dest"),
  check("Paused", "paused"), pairs("Settings", "others", shovelSettings),
], async ({ name, vhost, paused, others, ...ends }) => {
  const value = { ...others }
  for (const end of ["src", "dest"]) {
    value[end + "-uri"] = ends[end + "URI"] || "amqp:///" + path(vhost)
    if (ends[end]) value[`${end}-${ends[end + "Type"]}`] = ends[end]
  }
  await put(`parameters/shovel/${path(vhost, name)}`, { value, paused: paused ? true : undefined })
  return `Shovel ${name} was saved.`
})

/** @param {string} title @param {string} end @returns {Column} */
const endColumn = (title, end) => ({
  title, kind: "name",
  value: row => [row[end + "_queue"] ?? row[end + "_address"] ??
    (row[end + "_exchange"] != null && "exchange " + row[end + "_exchange"]),
    h("div", { class: "faint" }, row[end + "_uri"])],
})

/** Policymakers may not see the status of shovels, so they get the definitions, without the URIs. */
const shovelDefinitions = async () => (await get("parameters/shovel")).map((/** @type {Item} */ one) => ({
  name: one.name, vhost: one.vhost, detailed_state: one.paused ? "paused" : "not paused",
  src_queue: one.value?.["src-queue"], src_exchange: one.value?.["src-exchange"],
  dest_queue: one.value?.["dest-queue"], dest_exchange: one.value?.["dest-exchange"],
}))

export function shovelsPage() {
  const creation = isPolicymaker() && shovelForm()
  return [
    h("div", { class: "heading" }, h("h1", null, "Shovels"), creation && jump("New shovel", creation)),
    list({
      label: "Shovels", source: isMonitor() ? () => get("shovels") : shovelDefinitions, hasHosts: true,
      key: one => [one.vhost, one.name], columns: [
        { ...column("Name", "name"), kind: "name" }, stateColumn("detailed_state"),
        endColumn("Source", "src"), endColumn("Destination", "dest"), ...progressColumns().slice(isMonitor() ? 0 : -1),
        { title: "", value: one => one.type === "static" ? "From the configuration" : isPolicymaker() && [
          controls("shovel", "shovel", "shovels/vhost", one, one.detailed_state === "paused"),
          one.detailed_state !== "paused"
            && restart(`shovels/vhost/${path(one.vhost, one.name)}`, "shovel " + one.name),
        ] },
      ],
    }), creation,
  ]
}

/** @type {Known} */
const upstreamSettings = {
  exchange: ["Upstream exchange, if its name differs", "text"], queue: ["Upstream queue, if its name differs", "text"],
  "max-hops": ["Maximum number of links that a message may cross", "number"],
  "prefetch-count": ["Maximum number of messages in flight", "number"],
  "reconnect-delay": ["Seconds between attempts to reconnect", "number"],
  expires: ["Milliseconds without a link after which the upstream's buffer queue is deleted", "number"],
  "message-ttl": ["Milliseconds after which a message in that queue expires", "number"],
}

const upstreamForm = () => form("New upstream", "Save upstream", [
  field("Name", "name", { required: true }), hostField(),
  field("URI", "uri", { required: true, placeholder: "amqp://user:password@host" }),
  check("Paused", "paused"), pairs("Settings", "others", upstreamSettings),
], async ({ name, vhost, uri, paused, others }) => {
  await put(`parameters/federation-upstream/${path(vhost, name)}`,
    { value: { ...others, uri }, paused: paused ? true : undefined })
  return `Upstream ${name} was saved. A policy with the key federation-upstream creates links to it.`
})

const linkList = () => list({
  label: "Links", id: "links.", source: () => get("federation-links"), hasHosts: true, sort: "upstream",
  key: one => [one.vhost, one.type, one[one.type], one.upstream], texts: one => [one[one.type], one.upstream],
  empty: "None. A link needs an upstream and a policy that selects it.", columns: [
    { title: "Exchange or queue", kind: "name", value: one =>
      [one.type, " ", (one.type === "queue" ? queueLink : exchangeLink)({ vhost: one.vhost, name: one[one.type] })] },
    stateColumn("detailed_state"), column("Upstream", "upstream"), ...progressColumns(),
    { title: "", value: one => isPolicymaker() && one.detailed_state !== "paused"
      && restart(`federation-links/vhost/${path(one.vhost, one.id, one.node || "any")}`, "link " + one.id) },
  ],
})

export function federationPage() {
  const creation = isPolicymaker() && upstreamForm()
  return [
    h("div", { class: "heading" }, h("h1", null, "Federation"), creation && jump("New upstream", creation)),
    isMonitor() && [h("h2", null, "Links"), linkList()],
    h("h2", null, "Upstreams"),
    list({
      label: "Upstreams", id: "upstreams.", source: () => get("federation-upstreams"), hasHosts: true,
      key: one => [one.vhost, one.name], columns: [
        { ...column("Name", "name"), kind: "name" }, stateColumn("state"),
        { title: "Settings", kind: "long", value: one => settings(one.value) }, column("Virtual host", "vhost"),
        { title: "", value: one => isPolicymaker()
          && controls("upstream", "federation-upstream", "federation-upstreams", one, one.state === "paused") },
      ],
    }), creation,
  ]
}

export const seesLinks = () => isMonitor() || isPolicymaker()

/**
 * The banner's note about definitions that were stored without effect.
 * @param {Item | undefined} counts
 */
export const unstartedNote = counts => counts && seesLinks() && h("p", { key: "unstarted" },
  h("b", null, "Paused, because an earlier release or an import stored them without effect: "),
  counts.shovels > 0 && [link(counted(counts.shovels, "shovel"), "shovels"), counts.upstreams > 0 && " and "],
  counts.upstreams > 0 && link(counted(counts.upstreams, "federation upstream"), "federation"),
  ". Review each one, then resume or delete it.")

/**
 * The banner's note about links that move no messages because an end has failed.
 * @param {Item | undefined} counts
 */
export function failedNote(counts) {
  /** @param {number} count @param {string} noun @param {string} page */
  const part = (count, noun, page) => count > 0 && (isMonitor() ? link(counted(count, noun), page) : counted(count, noun))
  return counts && h("p", { key: "failed" }, h("b", null, "Failed, and moving no messages: "),
    part(counts.shovels, "shovel", "shovels"), counts.shovels > 0 && counts.federation_links > 0 && " and ",
    part(counts.federation_links, "federation link", "federation"), ".")
}
