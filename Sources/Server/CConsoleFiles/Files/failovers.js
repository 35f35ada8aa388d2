// Elections from the nodes' journals: how long each queue had no leader after the failure was detected.

import { duration, moment, number } from "./format.js"
import { column, figure, table } from "./page.js"
/** @typedef {import("./api.js").Item} Item */

/** @type {Record<string, string>} */
const reasons = {
  silence: "it sent no heartbeats", link_reset: "its process exited or its connections were reset",
  disk_stall: "its disk stalled",
  loop_stall: "its event loop stalled", stopping: "it shut down", new_incarnation: "it restarted",
  never_heard: "it has not been reachable yet", lost: "it was unreachable", stepped_down: "it stepped down",
}

/** @param {string} reason */
export const reasonText = reason => reasons[reason] ?? reason

/**
 * Why a node was suspected.
 * @param {Item} event
 */
export const suspicion = ({ reason, duration_microseconds: time }) =>
  reasonText(reason) + (time == null ? "" : " for " + duration(time / 1000))

/**
 * In whole milliseconds, as the log has it.
 * @param {number | undefined} microseconds
 */
export const gap = microseconds => microseconds == null ? "–" : number(Math.floor(microseconds / 1000)) + " ms"

/**
 * The elections that followed a leader's loss. One that hands its place on, as to a node that is back, is none, unless
 * nobody took it for a second.
 * @param {Item[]} events
 */
export const elections = events => events.filter(event => event.event === "elected" && event.gap_microseconds != null
  && (event.reason === "lost" || event.gap_microseconds >= 1e6))

/**
 * Those that began together, when the same node was lost; oldest first.
 * @param {Item[]} events
 */
function failovers(events) {
  /** @type {{node: string, began: number, gaps: Map<number, number>}[]} */
  const all = []
  const latest = new Map()
  const returns = events.filter(event => event.event === "node_up")
  /** @param {string} node @param {number} from @param {number} to */
  const wasBack = (node, from, to) =>
    returns.some(event => event.node === node && event.microseconds > from && event.microseconds < to)
  const begun = elections(events).map(event => ({ event, began: event.microseconds - event.gap_microseconds }))
  for (const { event, began } of begun.sort((a, b) => a.began - b.began)) {
    let one = latest.get(event.node)
    if (!one || began - one.began > 5e6 || one.gaps.has(event.group) || wasBack(one.node, one.began, began)) {
      one = { node: event.node, began, gaps: new Map() }
      latest.set(event.node, one)
      all.push(one)
    }
    one.gaps.set(event.group, event.gap_microseconds)
  }
  return all
}

/** @param {Item[]} events @param {number} count of the last ones to show */
export function failoverTable(events, count) {
  const suspicions = events.filter(event => event.event === "node_suspected")
  const rows = failovers(events).slice(-count).reverse().map(({ node, began, gaps }) => {
    const queues = [...gaps].filter(([group]) => group !== 0).map(([, time]) => time).sort((a, b) => a - b)
    const [cause] = suspicions.filter(event => event.node === node && Math.abs(event.microseconds - began) < 5e6)
      .sort((a, b) => Math.abs(a.microseconds - began) - Math.abs(b.microseconds - began))
    return {
      node, began, queues: queues.length, median: queues[queues.length >> 1], longest: queues[queues.length - 1],
      metadata: gaps.get(0), cause: cause && suspicion(cause),
    }
  })
  return table("Failovers", [
    column("When", "began", time => moment(time / 1000, "seconds")),
    figure("Queues", "queues", number), figure("Median leaderless time", "median", gap),
    figure("Longest", "longest", gap), figure("Metadata", "metadata", gap),
    column("Previous leader", "node"), column("Cause", "cause"),
  ], rows, { key: row => [row.node, row.began] })
}
