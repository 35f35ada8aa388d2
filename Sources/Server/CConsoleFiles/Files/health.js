// The banner at the top of every page: what is wrong with the cluster, and how many more failures it can tolerate.

import { get } from "./api.js"
import { byID, h, morph, stillness } from "./dom.js"
import { complaint, counted, number } from "./format.js"
import { failedNote, unstartedNote } from "./links.js"
import { refreshPage } from "./live.js"
import { otherNodeLinks } from "./lost.js"
import { messagesLink, queueLink } from "./page.js"
import { session } from "./session.js"
/** @typedef {import("./api.js").Item} Item */

const interval = 2000

/** @param {string[]} names @param {string} conjunction */
const joined = (names, conjunction) =>
  names.length < 2 ? names.join() : `${names.slice(0, -1).join(", ")} ${conjunction} ${names[names.length - 1]}`

/** @param {string[]} names @param {string} state */
const nodesAre = (names, state) =>
  names.length > 0 && `${joined(names, "and")} ${names.length > 1 ? "are" : "is"} ${state}. `

/** @param {Item} health */
function tolerance({ nodes, fault_tolerance: cluster, queue_fault_tolerance: least, least_tolerant_queues: queues }) {
  if (nodes === 1) return "A single node has no fault tolerance. "
  return [
    cluster ? `The cluster can tolerate ${counted(cluster, "node failure")}. `
      : "No fault tolerance is left: one more node failure stops the replicated queues. ",
    least != null && least < cluster
      && `${counted(queues, "queue")} can tolerate ${least ? "only " + counted(least, "failure") : "no failure"}. `,
  ]
}

/**
 * A node in a minority cannot tell whether the others are down or are serving on the other side of a partition.
 * @param {Item} health
 */
const minority = ({ node, unreachable }) => h("p", null,
  h("b", null, `${node} cannot reach ${joined(unreachable, "or")}; `,
    `${unreachable.length > 1 ? "they" : "it"} may still be serving. `),
  "This page shows only the view of this node, which is in a minority. ", otherNodeLinks())

/** @param {Item} health */
const hasNodeTrouble = health =>
  [health.unreachable, health.not_ready, health.drained, health.missing_links].some(list => list.length > 0)

/** @param {Item} health */
const isFullyDrained = ({ nodes, unreachable, drained }) => drained.length + unreachable.length === nodes

/** @param {Item} health */
function majority(health) {
  const { nodes, unreachable, not_ready: unready, drained, leaderless, leaderless_count: count } = health
  const cut = health.missing_links
  const allUp = nodes === 1 ? "The node is up. " : `All ${nodes} nodes are up. `
  return [
    h("p", null,
      h("b", null, nodesAre(unreachable, "down or unreachable"), nodesAre(unready, "not ready"),
        nodesAre(drained, "in maintenance mode"),
        cut.length > 6 ? `${cut.length} links between nodes are down. `
          : cut.map((/** @type {string[]} */ pair) => `The link between ${joined(pair, "and")} is down. `),
        !hasNodeTrouble(health) && allUp),
      isFullyDrained(health) && "No node accepts clients. ",
      tolerance(health)),
    count > 0 && h("p", { key: "leaderless" }, h("b", null, counted(count, "queue has", "queues have"), " no leader: "),
      leaderless.map((/** @type {Item} */ queue, /** @type {number} */ index) => [index > 0 && ", ", queueLink(queue)]),
      count > leaderless.length && ", …"),
  ]
}

/** @type {Record<string, string>} */
const faultTitles = { closed_listener: "A listener is closed", misspelt_setting: "A setting is misspelt" }

/**
 * One line for each kind of fault, because all nodes usually share a configuration.
 * @param {Item[]} faults
 */
const configurationNotes = faults => [...new Set(faults.map(fault => fault.kind))].map(kind => {
  const distinct = (/** @type {string} */ field) =>
    [...new Set(faults.filter(fault => fault.kind === kind).map(fault => fault[field]))].filter(Boolean)
  return h("p", { key: kind },
    h("b", null, `${faultTitles[kind] ?? "A setting is ignored"} on ${joined(distinct("node"), "and")}. `),
    distinct("reason").join(" · "))
})

/** @param {{count: number, queues: Item[]}} dropping */
const droppingNote = ({ count, queues }) => h("p", { key: "dropping" },
  h("b", null, counted(count, "queue"), " dropped messages at a length or delivery limit in the last minute: "),
  queues.map((queue, index) => [index > 0 && ", ", queueLink(queue), ` (${number(queue.messages)})`]),
  count > queues.length ? ", …" : ".")

/** @param {{count: number, messages: number, queues: Item[]}} parked */
const parkedNote = ({ count, messages, queues }) => h("p", { key: "parked" },
  h("b", null, counted(messages, "message is", "messages are"), " parked: "),
  queues.map((queue, index) =>
    [index > 0 && ", ", messagesLink(queue.name, queue, "parked"), ` (${number(queue.messages)})`]),
  count > queues.length ? ", …" : ".")

/** @param {{count: number, queues: Item[]}} critical */
const zoneNote = ({ count, queues }) => h("p", { key: "zones" },
  h("b", null, counted(count, "queue"), " would not survive the loss of a zone: "),
  queues.map((queue, index) => [index > 0 && ", ", queueLink(queue), ` (${joined(queue.critical_zones, "or")})`]),
  count > queues.length ? ", …" : ".",
  " Use at least three zones and three, five or seven replicas, and run ",
  h("code", null, "warren queue rebalance"), ".")

/** @param {Item} health */
function banner(health) {
  /** @type {string[]} */
  const alarms = health.alarms.map((/** @type {Item} */ { resource, node }) => `${resource} alarm on ${node}`)
  const isGrave = !health.in_majority || alarms.length > 0 || health.leaderless_count > 0 || isFullyDrained(health)
    || !!health.foreign_nodes
  /** @type {Item[]} */
  const incomplete = health.incomplete_replicas ?? []
  /** @type {Item[]} */
  const faults = health.configuration_faults ?? []
  const isDegraded = !!health.failed_links || hasNodeTrouble(health) || incomplete.length > 0 || faults.length > 0
    || !!health.dropping_queues || !!health.parked_queues || !!health.zone_critical_queues
    || !!health.metadata_critical_zones
    || (health.nodes > 1 && (!health.fault_tolerance || health.queue_fault_tolerance === 0))
  return h("div", { class: isGrave ? "grave" : isDegraded ? "troubled" : "calm" },
    health.in_majority ? majority(health) : minority(health),
    !!health.foreign_nodes && h("p", { key: "foreign" }, h("b", null, "DNS shows another cluster: "),
      health.foreign_nodes.join(", "), "."),
    incomplete.length > 0 && h("p", { key: "incomplete" }, h("b", null, "Replicas that lack messages: "),
      incomplete.map((replica, index) => [index > 0 && ", ", queueLink(replica), " on " + replica.node]), "."),
    alarms.length > 0 && h("p", { key: "alarms" }, h("b", null, "Publishers are blocked: "), alarms.join(", "), "."),
    configurationNotes(faults),
    health.dropping_queues && droppingNote(health.dropping_queues),
    health.parked_queues && parkedNote(health.parked_queues),
    health.zone_critical_queues && zoneNote(health.zone_critical_queues),
    health.metadata_critical_zones && h("p", { key: "voters" }, h("b", null, "The loss of zone ",
      joined(health.metadata_critical_zones, "or"), " would stop the cluster: "), "it has too many of the voters."),
    failedNote(health.failed_links),
    unstartedNote(health.unstarted_links))
}

async function loadHealth() {
  const health = await get("warren/health"), wasInMinority = session.isInMinority
  session.isInMinority = !health.in_majority
  if (session.isInMinority !== wasInMinority) refreshPage()
  return health
}

/** Keeps the banner current for as long as the tab is open. */
export async function watchHealth() {
  const content = await loadHealth()
    .then(banner, error => h("div", null, h("p", null, "The cluster's health is unknown: ", complaint(error))))
  await stillness()
  morph(byID("health"), content)
  setTimeout(watchHealth, document.hidden ? interval * 5 : interval)
}
