// What the load's clients have seen: their messages, and the outage after each fault.
import { h } from "./dom.js"
import { clock, duration, number } from "./format.js"

/** @typedef {import("./local-server.js").State} State */

/** @param {import("./local-server.js").Fault} fault */
export const outage = ({ outage_microseconds }) =>
  outage_microseconds == null ? "–" : duration(outage_microseconds / 1000)

/** When no confirmed message was last waiting for its delivery, in microseconds. */
let settledAt = 0

/** @param {State} state */
export function account({ load, microseconds }) {
  if (!load.pending || !settledAt) settledAt = microseconds
  // The load gives a message up as lost only much later, or never while it is off.
  const isOverdue = load.pending > 0 && (!load.running || microseconds - settledAt > 5e6)
  /** @param {"confirmed" | "delivered" | "lost"} name @param {string} label @param {string} title */
  const figure = (name, label, title) => h("div", { title }, h("span", { class: "faint" }, label),
    h("b", { "data-count": name, class: name === "lost" && (load.lost ? "bad" : !isOverdue && "good") },
      number(load[name])))
  return [
    figure("confirmed", "Confirmed", "Messages that a majority has stored"),
    figure("delivered", "Delivered", "Messages that the consumer has received, each counted once"),
    figure("lost", "Lost", "Confirmed, but never delivered"),
    h("p", { class: "faint" }, !load.running && "The load is off. ",
      `${number(load.redelivered)} redelivered, `, isOverdue
        ? h("b", { class: "warn" }, `${number(load.pending)} confirmed and not yet delivered`)
        : `${number(load.pending)} pending`),
  ]
}

/** @param {State} state */
export function faultList({ faults, load, build }) {
  const rows = [...faults].sort((a, b) => b.microseconds - a.microseconds).map(fault => h("tr", { key: fault.id },
    h("td", { class: "faint" }, clock(fault.microseconds / 1000, "seconds")),
    h("td", { class: fault.repair && "faint" }, fault.text),
    h("td", { class: fault.ongoing ? "number warn" : "number" },
      !fault.repair && outage(fault), fault.ongoing && " so far")))
  const titles = h("tr", null, h("th", null, "Time"), h("th", null, "Action"), h("th", { class: "number" }, "Outage"))
  return [
    h("h2", null, "Faults"),
    rows.length > 0 && h("div", { class: "rows", role: "region", "aria-label": "Outages", tabindex: 0 },
      h("table", null, h("thead", null, titles), h("tbody", null, rows))),
    h("p", { class: "faint" },
      !rows.length && "None yet. Press a node's button, or click a connection to cut it. ",
      load.running ? "Outage: the longest gap between confirms." : "Switch the load on to measure outages.",
      rows.length > 0 && build && ` ${build}`),
  ]
}
