// What the load's clients have seen: their messages, and their wait after each fault.
import { h } from "./dom.js"
import { clock, duration, number } from "./format.js"

/** @typedef {import("./local-server.js").State} State */

/** @param {import("./local-server.js").Fault} fault */
export const outage = ({ outage_microseconds }) =>
  outage_microseconds == null ? "–" : duration(outage_microseconds / 1000)

/** How far the load had checked its messages, and since when. */
let checked = { through: -1, microseconds: 0 }

/**
 * The three figures of every report, and the load's counts.
 * @param {State} state
 */
export function account({ load, faults, failovers, microseconds }) {
  if (load.checked_through !== checked.through) checked = { through: load.checked_through, microseconds }
  // While the load flows, its consumer is one second behind on purpose. Otherwise pending messages may be lost ones.
  const isStuck = load.pending > 0 && (load.overdue > 0 || load.running && microseconds - checked.microseconds > 1e6)
  const [lost, mood] = load.lost ? [number(load.lost), "bad"] : isStuck ? ["unknown", "warn"]
    : load.pending > 0 && !load.running ? ["unknown", "faint"] : ["0", "good"]
  const last = faults.filter(fault => !fault.repair).sort((a, b) => b.microseconds - a.microseconds)[0]
  const failover = last && failovers.find(one => one.began_microseconds + one.total_microseconds >= last.microseconds)
  /** @param {string} name @param {string} label @param {string} title @param {string} text @param {string} [style] */
  const figure = (name, label, title, text, style) => h("div", { title }, h("span", { class: "faint" }, label),
    h("b", { "data-count": name, class: style }, text))
  /** @param {"confirmed" | "delivered"} name */
  const count = name => [h("span", { "data-count": name }, number(load[name])), ` ${name}, `]
  return [
    figure("failover", "Failover time", "How long the queue had no working leader after the last fault",
      failover ? duration(failover.total_microseconds / 1000) : "–"),
    figure("wait", "Longest client wait", "For the confirm of one message, since the load began",
      load.confirmed ? duration(load.longest_wait_microseconds / 1000) : "–"),
    figure("lost", "Messages lost", "Confirmed, but never delivered. The messages at risk count once they are due.",
      lost, mood),
    h("p", { class: "faint" }, !load.running && "The load is off. ", count("confirmed"), count("delivered"),
      h("span", { title: "Confirmed, and still in the queue: ready, or unacknowledged at the consumer" },
        `${number(load.pending)} at risk and not yet checked`),
      load.overdue > 0 && [", ", h("b", { class: "warn" }, `${number(load.overdue)} overdue`)],
      `, ${number(load.redelivered)} redelivered`),
  ]
}

/** @param {State} state */
export function faultList({ faults, load, build }) {
  const rows = [...faults].sort((a, b) => b.microseconds - a.microseconds).map(fault => h("tr", { key: fault.id },
    h("td", { class: "faint" }, clock(fault.microseconds / 1000, "seconds")),
    h("td", { class: fault.repair && "faint" }, fault.text),
    h("td", { class: fault.ongoing ? "number warn" : "number" },
      !fault.repair && outage(fault), fault.ongoing && " so far")))
  const titles = h("tr", null, h("th", null, "Time"), h("th", null, "Action"),
    h("th", { class: "number" }, "Client wait"))
  return [
    h("h2", null, "Faults"),
    rows.length > 0 && h("div", { class: "rows", role: "region", "aria-label": "Outages", tabindex: 0 },
      h("table", null, h("thead", null, titles), h("tbody", null, rows))),
    h("p", { class: "faint" },
      !rows.length && "None yet. Press a node's button, or click a connection to cut it. ",
      load.running ? "The client wait is the longest gap between confirms." : "Switch the load on to measure it.",
      rows.length > 0 && build && ` ${build}`),
  ]
}
