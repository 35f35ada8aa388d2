// What the whole cluster does and has done, and how its last failovers went.

import { get } from "./api.js"
import { h } from "./dom.js"
import { counted, lastKnown, number, rate } from "./format.js"
import { charts, latencyPlans } from "./history.js"
import { live } from "./live.js"
import { nodeColumns, nodeTroubles } from "./nodes.js"
import { recentFailovers } from "./outages.js"
import { cards, column, figure, queueLink, table } from "./page.js"
import { isMonitor, loadNodes } from "./session.js"
/** @typedef {import("./api.js").Item} Item */

/** @type {import("./history.js").Plan[]} */
const plans = [
  { title: "Queued", unit: "messages", samples: "lengths", lines: {
    Ready: "queue_totals.messages_ready", Unacknowledged: "queue_totals.messages_unacknowledged" } },
  { title: "Rates", unit: "messages/s", samples: "msg_rates", rare: ["Redelivered", "Unroutable", "Returned"], lines: {
    Published: "message_stats.publish", Delivered: "message_stats.deliver_get", Acknowledged: "message_stats.ack",
    Redelivered: "message_stats.redeliver", Unroutable: "message_stats.drop_unroutable",
    Returned: "message_stats.return_unroutable" } },
  ...latencyPlans,
]

/** @param {Item} cluster */
const totals = ({ message_stats: stats, queue_totals: messages, object_totals: objects }) => cards(
  ["Ready", number(messages.messages_ready),
    [lastKnown(messages), number(messages.messages_unacknowledged) + " unacknowledged"].filter(Boolean).join(", ")],
  ["Published", rate(stats.publish_details.rate)],
  ["Delivered", rate(stats.deliver_get_details.rate), rate(stats.ack_details.rate) + " acknowledged"],
  ["Connections", number(objects.connections), counted(objects.channels, "channel")],
  ["Queues", number(objects.queues), counted(objects.consumers, "consumer")])

const busiest = "queues?page=1&page_size=10&sort=message_stats.publish_details.rate&sort_reverse=true"
  + "&columns=name,vhost,messages,counts_stale,message_stats"

export const overviewPage = () => [
  h("h1", null, "Overview"),
  live(() => Promise.all([get("overview"), loadNodes()]), ([cluster, nodes]) => [
    nodeTroubles(nodes), totals(cluster),
    isMonitor() && table("Nodes", nodeColumns(nodes), nodes, { key: node => node.name }),
  ]),
  isMonitor() && charts("overview", plans),
  h("h2", null, "Recent failovers"), recentFailovers(),
  h("h2", null, "Busiest queues"),
  live(() => get(busiest), page => table("Queues with the highest publish rates", [
    { title: "Queue", kind: "name", value: queueLink },
    { ...figure("Messages", "messages", number),
      value: queue => [number(queue.messages), lastKnown(queue) && h("small", null, lastKnown(queue))] },
    figure("In", "message_stats.publish_details.rate", rate),
    figure("Out", "message_stats.deliver_get_details.rate", rate),
    column("Virtual host", "vhost"),
  ], page.items, { key: queue => [queue.vhost, queue.name] }), 5000),
]
