// The nodes with their resources and how well they hear each other, and one of them over time.

import { path } from "./api.js"
import { h } from "./dom.js"
import { bytes, duration, number } from "./format.js"
import { charts, latencyPlans } from "./history.js"
import { live, whileThere } from "./live.js"
import { cards, column, facts, figure, heading, link, nodeLink, table } from "./page.js"
import { absence, loadNodes, session } from "./session.js"
/** @typedef {import("./api.js").Item} Item */
/** @typedef {import("./page.js").Column} Column */

/**
 * What a node is good for: how well that is, and the words for it.
 * @param {Item} node
 */
function condition(node) {
  if (session.lostAt) return node.name === session.node ? ["bad", "not responding"] : ["faint", "unknown"]
  if (!node.running) return ["bad", absence()]
  if (node.being_drained) return ["warn", "in maintenance"]
  if (node.rejoining) {
    return ["warn", `rejoining, ${number(node.rejoining.whole)} of ${number(node.rejoining.queues)} queues`]
  }
  if (node.not_linked?.length > 3) return ["bad", `not connected to ${node.not_linked.length} nodes`]
  if (node.not_linked?.length) return ["bad", "not connected to " + node.not_linked.join(", ")]
  return node.not_ready || node.state === "starting" ? ["bad", "not ready"] : ["good", "up"]
}

/** @param {Item} node */
function state(node) {
  const [quality, words] = condition(node)
  return h("span", { class: quality }, words)
}

/** @param {Item} node */
const memory = node => h("span", { class: node.mem_alarm && "bad" }, bytes(node.mem_used))
/** @param {Item} node */
const disk = node => h("span", { class: node.disk_free_alarm && "bad" }, bytes(node.disk_free))

/**
 * What keeps nodes that run from doing their part, and what they have set aside.
 * @param {Item[]} nodes
 */
export const nodeTroubles = nodes => nodes.map(node => [
  node.not_ready && h("p", { class: "problem" }, `${node.name}: ${node.not_ready}`),
  node.set_aside?.map((/** @type {string} */ directory) => h("p", { class: "warn" },
    `${node.name} has moved its previous data to ${directory}. `,
    "It may hold confirmed messages that the cluster lacks. Delete it once you have checked that none are missing.")),
])

/** @param {Item[]} nodes @returns {Column[]} */
export const nodeColumns = nodes => [
  { title: "Node", kind: "name", value: node => nodeLink(node.name) }, { title: "State", value: state },
  ...nodes.some(node => node.zone) ? [column("Zone", "zone")] : [],
  { title: "Memory", kind: "number", value: memory }, { title: "Disk free", kind: "number", value: disk },
  figure("Connections", "sockets_used", number), figure("Uptime", "uptime", duration),
]

/** @param {Item[]} nodes */
const links = nodes => table("Connections between nodes", [
  { title: "Node", kind: "name", value: one => one.from }, { title: "Peer", kind: "name", value: one => one.name },
  figure("Last heartbeat", "silence_microseconds", time => duration(time / 1000) + " ago"),
  figure("Received", "recv_bytes", bytes), figure("Sent", "send_bytes", bytes),
  figure("Send buffer", "pending_bytes", bytes),
], nodes.flatMap(node => (node.cluster_links ?? []).map((/** @type {Item} */ one) => ({ ...one, from: node.name }))),
{ key: one => [one.from, one.name] })

export const nodesPage = () => [
  h("h1", null, "Nodes"),
  live(loadNodes, nodes => [
    nodeTroubles(nodes),
    table("Nodes", [
      ...nodeColumns(nodes),
      { title: "Memory limit used", kind: "number",
        value: node => node.mem_limit ? Math.round(100 * node.mem_used / node.mem_limit) + " %" : "–" },
      column("Version", "product_version"),
      { title: "Metadata", sort: "cluster_leader",
        value: node => node.cluster_leader ? "leader" : node.metadata_voter && "voter" },
      column("AMQP", "client_address"), column("HTTP", "management_address"),
    ], nodes, { key: node => node.name }),
    h("h2", null, "Peer connections"),
    nodes.length > 7 ? h("p", null, "The page of each node lists its connections.") : links(nodes),
  ], 1000),
]

/** @type {import("./history.js").Plan[]} */
const plans = [
  { title: "Memory", unit: "bytes", samples: "node_stats", lines: { Used: "mem_used" } },
  { title: "Disk", unit: "bytes", samples: "node_stats", lines: { Free: "disk_free" } },
  { title: "Disk writes", unit: "bytes/s", samples: "node_stats", lines: { Written: "io_write_bytes" } },
  { title: "Open", unit: "files and sockets", samples: "node_stats", lines: {
    "File descriptors": "fd_used", Connections: "sockets_used" } },
  ...latencyPlans,
]

/** @param {string} name */
export function nodePage(name) {
  const load = async () => (await loadNodes()).find(node => node.name === name) ?? null
  return [
    heading(name, "node"),
    whileThere(load, node => [
      nodeTroubles([node]),
      cards(
        ["State", state(node), node.uptime != null && !session.lostAt && "for " + duration(node.uptime)],
        ["Memory", memory(node), "limit " + bytes(node.mem_limit)],
        ["Disk free", disk(node), "alarm below " + bytes(node.disk_free_limit)],
        ["Connections", number(node.sockets_used)],
        ["File descriptors", number(node.fd_used), "of " + number(node.fd_total)]),
      facts(
        ["Version", node.product_version], ["Metadata", node.cluster_leader && "led by this node"],
        ["AMQP", node.client_address], ["HTTP", node.management_address], ["Peer address", node.peer_address],
        ["Zone", node.zone], ["Processors", node.processors], ["Process ID", node.os_pid]),
    ], () => ["This node is not a member of the cluster. ", link("All nodes", "nodes")],
    charts("nodes/" + path(name), plans, { node: name }),
    h("h2", null, "Peer connections"), live(load, node => links(node ? [node] : []))),
  ]
}
