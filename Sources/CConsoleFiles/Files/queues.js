// The list of queues, and declaring one.

import { path, put } from "./api.js"
import { h } from "./dom.js"
import { bytes, number, rate } from "./format.js"
import { choice, field, form, hostField, jump } from "./forms.js"
import { list } from "./lists.js"
import { column, figure, queueLink } from "./page.js"
import { pairs } from "./pairs.js"
import { session } from "./session.js"
import { queueArguments } from "./settings.js"

/** @param {import("./api.js").Item} queue */
export function queueState({ state, online, members }) {
  if (session.lostAt) return h("span", { class: "faint" }, "not known")
  const quality = state !== "running" ? "bad" : online.length < members.length ? "warn" : "good"
  return h("span", { class: quality }, `${state} ${online.length}/${members.length}`)
}

export function queuesPage() {
  const creation = form("New queue", "Declare", [
    field("Name", "name", { required: true }), hostField(), choice("Type", "type", ["quorum", "classic"]),
    pairs("Arguments", "arguments", queueArguments),
  ], async values => {
    const given = { "x-queue-type": values.type, ...values.arguments }
    await put("queues/" + path(values.vhost, values.name), { durable: true, arguments: given })
    return `Queue ${values.name} is there.`
  })
  return [
    h("div", { class: "heading" }, h("h1", null, "Queues"), jump("New queue", creation)),
    list({
      label: "Queues", source: "queues", hasHosts: true, key: queue => [queue.vhost, queue.name],
      columns: [
        { title: "Queue", kind: "name", sort: "name", value: queueLink },
        figure("Ready", "messages_ready", number), figure("Unacked", "messages_unacknowledged", number),
        figure("In", "message_stats.publish_details.rate", rate),
        figure("Out", "message_stats.deliver_get_details.rate", rate),
        figure("Consumers", "consumers", number), figure("Size", "message_bytes", bytes),
        { title: "State", sort: "state", value: queueState }, column("Virtual host", "vhost"),
        column("Leader", "leader", leader => leader ?? "none"),
      ],
    }),
    h("h2", null, "New queue"), creation,
  ]
}
