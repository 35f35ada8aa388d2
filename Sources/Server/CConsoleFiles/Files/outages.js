// The failovers that the cluster has recorded: how long queues were unavailable, and where the time went.

import { get, now } from "./api.js"
import { h, s } from "./dom.js"
import { failoverTable, reasonText } from "./failovers.js"
import { duration, moment, number } from "./format.js"
import { list } from "./lists.js"
import { live } from "./live.js"
import { column, figure, help, table } from "./page.js"
import { timelineLink } from "./raft-route.js"
import { isMonitor } from "./session.js"
import { timeline } from "./timeline.js"
/** @typedef {import("./api.js").Item} Item */

const stages = [
  { name: "Detection", field: "detection_microseconds", series: "series-1" },
  { name: "Election", field: "election_microseconds", series: "series-3" },
  { name: "Recovery", field: "recovery_microseconds", series: "series-2" },
]
const empty = "No failover has been recorded. Planned handovers do not count."

/** @returns {Promise<Item[]>} */
const load = () => get("warren/failovers")

/** @param {number | undefined} microseconds */
const time = microseconds => duration(microseconds == null ? null : microseconds / 1000)

/** @param {Item[]} failovers */
const longest = failovers => Math.max(1, ...failovers.map(one => one.unavailable_microseconds))

/**
 * Where each stage begins and how long it is, as shares of `scale`.
 * @param {Item} failover @param {number} scale
 */
function segments(failover, scale) {
  let end = 0
  return stages.filter(({ field }) => failover[field] > 0).map(({ field, series }) => {
    const start = end, size = failover[field] / scale
    end += size
    return { start, size, style: "stage " + series }
  })
}

/** @param {Item} failover @param {Item[]} shown the rows that share the scale */
const bar = (failover, shown) => s("svg", { class: "stages", height: 12, "aria-hidden": "true" },
  segments(failover, longest(shown)).map(({ start, size, style }) =>
    s("rect", { x: 99 * start + "%", width: Math.max(99 * size, 0.7) + "%", height: 12, class: style })))

const legend = () => h("p", { class: "legend" },
  stages.map(({ name, series }) => h("span", { class: "key " + series }, name)))

/** @type {import("./page.js").Column[]} */
const columns = [
  { title: "When", sort: "timestamp", value: one => timelineLink(moment(one.timestamp, "seconds"), one) },
  figure("Failover time", "unavailable_microseconds", microseconds => h("b", null, time(microseconds))),
  { title: "Stages", value: bar }, ...stages.map(({ name, field }) => figure(name, field, time)),
  figure("Queues", "queues", count => count ? number(count) : "metadata only"),
  column("Previous leader", "node"), column("Cause", "reason", reasonText),
]

/** @param {Item} failover */
const key = failover => [failover.node, failover.timestamp]

/**
 * One column for each failover, on a time axis from the first one until now.
 * @param {Item[]} failovers oldest first
 */
function plot(failovers) {
  if (!failovers.length) return null
  const height = 90, top = longest(failovers), to = now()
  const span = Math.max(60000, to - failovers[0].timestamp) * 1.04
  return h("figure", { class: "chart outages" },
    h("figcaption", null, h("b", null, "Failover time")),
    h("div", { class: "plot" }, s("svg", { height, role: "img", "aria-label": "The failovers below, over time" },
      [0, 0.5, 1].map(share => [
        s("line", { x1: 0, x2: "100%", y1: height * share, y2: height * share, class: "grid" }),
        s("text", { x: -6, y: height * share + 4, "text-anchor": "end" }, share < 1 ? time(top * (1 - share)) : "0")]),
      ["start", "middle", "end"].map((anchor, index) => s("text",
        { x: 50 * index + "%", y: height + 16, "text-anchor": anchor },
        moment(to - span * (1 - index / 2), "seconds"))),
      failovers.map(failover => s("g", { key: key(failover).join() },
        s("title", null, `${moment(failover.timestamp, "seconds")}: ${time(failover.unavailable_microseconds)}`),
        segments(failover, top).map(({ start, size, style }) => {
          const length = Math.max(height * size, 2)
          return s("rect", {
            x: (100 - 100 * (to - failover.timestamp) / span).toFixed(2) + "%", width: 8, class: style,
            y: height * (1 - start) - length, height: length,
          })
        }))))),
    legend())
}

const explanation = () => help("How failovers are measured",
  ["Failover time", "The time from the failure until the slowest affected queue could confirm messages again, as the "
    + "nodes saw it. A client's longest wait adds its own round trip, and on the failed node its reconnection."],
  ["Detection", "The time from the leader's last heartbeat until another node suspected it. It is shown as under "
    + "1 ms when a process exits, because its connections close at once. "
    + "With a stalled disk, queues may keep confirming messages during part of this stage."],
  ["Election", "The time until another replica won the election."],
  ["Recovery", "The time until the new leader committed its first log entry."])

/**
 * Users without the monitoring tag see the elections of their own queues, which the nodes keep until they restart.
 * @param {number} count
 */
const ownFailovers = count => [
  h("p", { class: "faint" }, "These times do not include failure detection, which needs the monitoring tag to see."),
  live(timeline, events => failoverTable(events, count)),
]

export const recentFailovers = () => !isMonitor() ? ownFailovers(5) : live(load, failovers => [
  table("Failovers", columns, failovers.slice(-5).reverse(), { key, empty }), failovers.length > 0 && legend()])

export const allFailovers = () => !isMonitor() ? ownFailovers(20) : [
  live(load, plot),
  list({
    label: "Failovers", id: "failovers.", source: load, sort: "-timestamp", size: 10, key, empty,
    texts: one => [one.node, reasonText(one.reason), one.queue],
    columns: [
      ...columns, figure("Fastest queue", "fastest_microseconds", time),
      figure("Metadata", "metadata_microseconds", time), column("Slowest queue", "queue"),
    ],
  }),
  explanation(),
]
