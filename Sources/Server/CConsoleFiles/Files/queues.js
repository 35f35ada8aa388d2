// The list of queues, and declaring one.

import { path, put } from "./api.js"
import { diagnosisCell } from "./diagnosis.js"
import { h } from "./dom.js"
import { bytes, lastKnown, number, rate } from "./format.js"
import { choice, field, form, hostField, jump } from "./forms.js"
import { list } from "./lists.js"
import { column, figure, help, messagesLink, nodeLink, queueLink } from "./page.js"
import { pairs } from "./pairs.js"
import { session } from "./session.js"
import { queueArguments } from "./settings.js"

/** @param {import("./api.js").Item} queue */
export function queueState({ state, online, members, paused }) {
  if (session.lostAt) return h("span", { class: "faint" }, "unknown")
  // A running queue is not green, because it may still be stuck. The diagnosis says whether it is healthy.
  const quality = state !== "running" ? "bad" : (paused || online.length < members.length) && "warn"
  if (paused && state === "running") state = "paused"
  return h("span", { class: quality }, `${state} ${online.length}/${members.length}`)
}

/** @param {import("./api.js").Item} queue */
export const leaderNote = ({ leader }) =>
  leader ? ["leader: ", nodeLink(leader)] : session.isInMinority ? "leader unknown" : "no leader"

/**
 * Dead letters on their way to an exchange count only when the diagnosis finds them stuck.
 * @param {import("./api.js").Item} queue @param {{cause: string}[]} findings
 */
export const hasParked = (queue, findings = []) => queue.messages_dlx > 0
  && (findings.some(finding => finding?.cause === "dead_letters_wait")
    || (queue.arguments?.["x-dead-letter-exchange"]
      ?? queue.effective_policy_definition?.["dead-letter-exchange"]) == null)

export const queueHelp = () => help("What these figures mean",
  ["Diagnosis", "The most serious reason why messages pile up or disappear, as in warren queue why."],
  ["Ready", "Messages that are waiting for a consumer. For a stream, all messages that it retains."],
  ["Unacknowledged", "Messages that were delivered and have not been acknowledged yet."],
  ["Parked", "Dead letters that are still in the queue. They wait for an operator or for their dead-letter exchange."],
  ["In, Out", "Messages published to the queue and delivered from it, per second. A stream shows the highest lag "
    + "of its consumers instead of Out."],
  ["State", "The queue's state, then its reachable and total replicas. It needs a majority of them to serve."])

export function queuesPage() {
  const creation = form("New queue", "Declare", [
    field("Name", "name", { required: true }), hostField(),
    choice("Type", "type", ["quorum", "classic", "stream"]),
    pairs("Arguments", "arguments", queueArguments),
  ], async values => {
    const given = { "x-queue-type": values.type, ...values.arguments }
    await put("queues/" + path(values.vhost, values.name), { durable: true, arguments: given })
    return `Queue ${values.name} was declared.`
  })
  return [
    h("div", { class: "heading" }, h("h1", null, "Queues"), jump("New queue", creation)),
    list({
      label: "Queues", source: "queues", query: { diagnosis: "true" }, hasHosts: true,
      key: queue => [queue.vhost, queue.name],
      columns: [
        { title: "Queue", kind: "name", sort: "name", value: queueLink },
        { ...figure("Ready", "messages_ready", number),
          value: queue => [number(queue.messages_ready), queue.type === "stream" && " in stream",
            lastKnown(queue) && h("small", null, lastKnown(queue)),
            hasParked(queue, [queue.diagnosis])
              && h("small", null, messagesLink(number(queue.messages_dlx) + " parked", queue, "parked"))] },
        { title: "Diagnosis", kind: "long", value: diagnosisCell },
        figure("Unacked", "messages_unacknowledged", number),
        figure("In", "message_stats.publish_details.rate", rate),
        { ...figure("Out", "message_stats.deliver_get_details.rate", rate),
          value: queue => queue.type === "stream" ? "lag " + number(queue.max_offset_lag)
            : rate(queue.message_stats?.deliver_get_details.rate) },
        figure("Consumers", "consumers", number), figure("Size", "message_bytes", bytes),
        { title: "State", sort: "state", value: queueState }, column("Virtual host", "vhost"),
        column("Leader", "leader", leader => leader ?? (session.isInMinority ? "unknown" : "none")),
      ],
    }),
    queueHelp(), h("h2", null, "New queue"), creation,
  ]
}
