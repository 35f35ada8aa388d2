// Looking at a queue's first messages, which stay where they are.

import { post } from "./api.js"
import { fill, h } from "./dom.js"
import { bytes, complaint, counted, yesOrNo } from "./format.js"
import { button, column, figure, settings, table } from "./page.js"

export const shownBytes = 4096

/** @param {import("./api.js").Item} message */
function body({ payload, payload_encoding: encoding, payload_bytes: size, unreadable }) {
  if (unreadable) return h("span", { class: "faint" }, unreadable)
  const remarks = [encoding === "base64" && "binary, shown as base64", size > shownBytes && "truncated to 4 KiB"]
  return [h("pre", null, payload), h("span", { class: "faint" }, remarks.filter(Boolean).join("; "))]
}

/** @type {import("./page.js").Column[]} */
export const messageColumns = [
  { title: "Body", kind: "body", value: body },
  { title: "Properties", kind: "long", value: message => settings(message.properties) },
  { ...column("Exchange", "exchange", name => name === "" ? "(default)" : name), kind: "name" },
  { ...column("Routing key", "routing_key"), kind: "name" },
]

/**
 * A button, and the element that shows what it brings.
 * @param {string} queue its path
 */
export function messageViewer(queue) {
  const element = h("div", { "aria-live": "polite" })
  const clear = () => fill(element, null)

  async function look() {
    try {
      const messages = await post(queue + "/get",
        { count: 20, ackmode: "ack_requeue_true", encoding: "auto", truncate: shownBytes })
      fill(element, [
        h("p", { class: "pager" }, counted(messages.length, "message") + " (not removed from the queue)",
          button("Hide", clear)),
        messages.length > 0 && table("Messages", [
          ...messageColumns, column("Redelivered", "redelivered", yesOrNo), figure("Size", "payload_bytes", bytes),
        ], messages),
      ])
    } catch (error) {
      fill(element, h("p", { class: "problem" }, complaint(error)))
    }
  }

  return { button: button("View the first 20 messages", look), element, clear }
}
