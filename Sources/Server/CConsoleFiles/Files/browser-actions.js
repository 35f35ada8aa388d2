// The dialogs that change or export selected messages. A change is counted by a dry run before the user confirms it.

import { path } from "./api.js"
import { Scan, messagesOf } from "./browser-scan.js"
import { fill, h } from "./dom.js"
import { bytes, complaint, counted, number } from "./format.js"
import { named, tell } from "./forms.js"
import { visible } from "./json-text.js"
import { button } from "./page.js"
/** @typedef {import("./api.js").Item} Item */
/** @typedef {import("./dom.js").Child} Child */
/** @typedef {{verb: string, done: string, method: string, route: string, effect: string, body?: Item}} Change */
/**
 * @typedef {object} Target
 * @property {string} vhost
 * @property {string} name
 * @property {Item} selection
 * @property {HTMLElement} place where the dialog goes, so that it ends with the page
 * @property {() => void} onChange
 */

/** @type {Record<string, Change>} */
export const changes = {
  requeue: { verb: "Make ready", done: "made ready", method: "POST", route: "messages/requeue",
    effect: "Consumers can then receive them.", body: { all: true } },
  redrive: { verb: "Redrive", done: "redriven", method: "POST", route: "messages/move", body: { to_origin: true },
    effect: "Each returns only to the queue that it came from, with its original exchange and routing key." },
  move: { verb: "Move", done: "moved", method: "POST", route: "messages/move", effect: "" },
  remove: { verb: "Delete", done: "deleted", method: "DELETE", route: "messages", effect: "This cannot be undone.",
    body: { all: true } },
}

/** An export is held in the tab's memory, and the IDs of one request must fit into its URL. */
const exportBytes = 256 * 1024 * 1024, idsInAddress = 200

/** @param {Target} target */
function scope({ name, selection: { ids, state, text, filter, origin, reason } }) {
  const criteria = [["containing", text], ["where", filter], ["from", origin], ["with the reason", reason]]
  return [`${ids ? "The selected" : "All"} ${state} messages of ${name}`,
    criteria.map(([words, value]) => value && [` ${words} `, h("code", null, visible(value))])]
}

class Dialog {
  isStopped = false
  content = h("div", { role: "status" })
  buttons = h("p", { class: "send" })

  /** @param {string} title @param {Target} target */
  constructor(title, target) {
    // The page's shortcuts would leave it in the middle of a change.
    const onkeydown = (/** @type {Event} */ event) => event.stopPropagation()
    this.form = h("form", { "aria-label": title },
      h("h2", null, title), h("p", { class: "faint" }, scope(target)), this.content, this.buttons)
    this.element = h("dialog", { "aria-label": title, onkeydown }, this.form)
    target.place.append(this.element)
    this.element.showModal()
  }

  get isOpen() { return this.element.open && this.element.isConnected }
  get goesOn() { return this.isOpen && !this.isStopped }

  close() {
    this.element.close()
    this.element.remove()
  }

  /**
   * Whether the user agrees. The focus starts on the harmless button, so that a repeated Enter confirms nothing.
   * @param {Child} content @param {string} [yes] @returns {Promise<boolean>}
   */
  ask(content, yes, no = yes ? "Cancel" : "Close") {
    return new Promise(resolve => {
      if (!this.isOpen) return resolve(false)
      const refuse = button(no, () => resolve(false))
      fill(this.content, content)
      fill(this.buttons, [yes && h("button", { class: "main" }, yes), refuse])
      const first = this.content.querySelector("input") ?? refuse
      first.focus()
      this.element.onclose = () => resolve(false)
      this.form.onsubmit = event => { event.preventDefault(); resolve(true) }
    })
  }

  /**
   * Repeats `step` until it returns true, and offers to repeat one that fails. False if it ends before that.
   * @param {() => Promise<boolean>} step @param {() => [text: string, share: number]} progress
   * @returns {Promise<boolean>}
   */
  async run(step, progress) {
    const stop = button("Stop", () => { this.isStopped = true; stop.textContent = "Stopping …" })
    fill(this.buttons, stop)
    stop.focus()
    while (this.goesOn) {
      const [text, share] = progress()
      fill(this.content, [h("p", null, text + " …"), h("progress", { value: Math.min(share, 1) || null })])
      try {
        if (await step()) return true
      } catch (error) {
        return await this.ask(h("p", { class: "problem" }, complaint(error)), "Try again") && this.run(step, progress)
      }
    }
    return false
  }
}

/** The sum of the answers to a change or its dry run. */
class Tally {
  messages = 0
  skipped = 0
  /** @type {Set<string>} */
  notes = new Set()

  get handled() { return this.messages + this.skipped }

  /** @param {Item} answer */
  add({ messages, skipped = 0, notes = [] }) {
    this.messages += messages
    this.skipped += skipped
    for (const note of notes) if (this.notes.size < 10) this.notes.add(note)
  }

  remarks() {
    return [this.skipped > 0 && h("p", { class: "warn" }, `Skipped: ${counted(this.skipped, "message")}.`),
      [...this.notes].map(note => h("p", { class: "faint" }, visible(note)))]
  }
}

/**
 * Carries out a confirmed change, and reports the result.
 * @param {Dialog} dialog @param {Scan} scan @param {Tally} planned @param {string} done
 */
async function apply(dialog, scan, planned, done) {
  const tally = new Tally()
  let unanswered = 0
  const isComplete = await dialog.run(async () => {
    unanswered++
    // Older messages may have entered this state since the dry run. The user has not confirmed more than its count.
    tally.add(await scan.step({ count: planned.handled - tally.handled }))
    unanswered--
    return scan.isFinished || tally.handled >= planned.handled
  }, () => [`${number(tally.messages)} of ${number(planned.messages)} ${done}`, tally.handled / planned.handled])
  const result = `${isComplete ? "" : "Stopped. "}${unanswered ? "At least " : ""}`
    + `${counted(tally.messages, "message was", "messages were")} ${done}.`
  if (tally.skipped || tally.notes.size) await dialog.ask([h("p", null, result), tally.remarks()])
  tell(result, !isComplete)
}

/** @param {Change} change @param {Target} target */
export async function changeMessages(change, target) {
  const { verb, done, method, route, effect } = change, dialog = new Dialog(verb, target)
  const address = `queues/${path(target.vhost, target.name)}/${route}`, body = { ...target.selection, ...change.body }
  if (change === changes.move) {
    const field = named("To queue", "destination", "queues/" + path(target.vhost))
    if (!await dialog.ask(field, "Continue")) return dialog.close()
    body.destination = new FormData(dialog.form).get("destination")
  }
  const dryRun = new Scan(method, address, { ...body, dry_run: true }), planned = new Tally()
  await dialog.run(async () => {
    planned.add(await dryRun.step())
    return dryRun.isFinished
  }, () => [`Counting: ${number(planned.messages)} so far`, dryRun.scanned / dryRun.total])
  const count = counted(planned.messages, "message"), where = body.destination ? " to " + body.destination : ""
  const isConfirmed = dryRun.isFinished && dialog.goesOn && await dialog.ask(
    [h("p", null, h("b", null, `${count} will be ${done}${where}. `), planned.messages > 0 && effect),
      planned.remarks()], planned.messages ? `${verb} ${count}` : undefined)
  if (!isConfirmed) return dialog.close()
  await apply(dialog, new Scan(method, address, { ...body, end: dryRun.selection.end }), planned, done + where)
  dialog.close()
  target.onChange()
}

/**
 * Saves the messages as JSON Lines, as `warren queue export` does. An incomplete export saves nothing.
 * @param {Target} target
 */
export async function exportMessages(target) {
  const { vhost, name, selection } = target, { ids } = selection, dialog = new Dialog("Export", target)
  const scans = Array.from({ length: ids ? Math.ceil(ids.length / idsInAddress) : 1 }, (_, part) =>
    new Scan("GET", `queues/${path(vhost, name)}/messages`,
      { ...selection, ids: ids?.slice(part * idsInAddress, (part + 1) * idsInAddress), raw: true, count: 1000,
        order: "place" }))
  let file = new Blob(), count = 0
  const isComplete = await dialog.run(async () => {
    const lines = messagesOf(await scans[0].step()).map(message => visible(message.json) + "\n")
    file = new Blob([file, lines.join("")], { type: "application/jsonl" })
    count += lines.length
    if (scans[0].isFinished) scans.shift()
    return !scans.length || file.size > exportBytes
  }, () => [`${counted(count, "message")} read (${bytes(file.size)})`,
    ids ? count / ids.length : scans[0].scanned / scans[0].total])
  if (isComplete && scans.length) {
    await dialog.ask(h("p", { class: "problem" },
      `The console exports at most ${bytes(exportBytes)}. Select fewer messages, or use warren queue export.`))
  } else if (isComplete && dialog.goesOn) {
    const href = URL.createObjectURL(file), download = `${name.replace(/[^\w.-]/g, "_")}-${selection.state}.jsonl`
    h("a", { href, download }).click()
    setTimeout(() => URL.revokeObjectURL(href), 60000)
    tell(`${counted(count, "message was", "messages were")} exported to ${download}.`)
  }
  dialog.close()
}
