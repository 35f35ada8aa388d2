// The page of one stream: its diagnosis, messages, consumers with their lag, and stored offsets.

import { find, get, now, path, remove } from "./api.js"
import { bindingForm, bindingList } from "./bindings.js"
import { streamConsumerList } from "./consumers.js"
import { verdict } from "./diagnosis.js"
import { fill, h } from "./dom.js"
import { bytes, complaint, counted, duration, lastKnown, moment, number, rate } from "./format.js"
import { action, field, form, jump } from "./forms.js"
import { charts } from "./history.js"
import { list } from "./lists.js"
import { live, whileThere } from "./live.js"
import { messageColumns, shownBytes } from "./messages.js"
import {
  button, cards, collapsed, column, facts, figure, heading, help, link, policyLink, settings, table,
} from "./page.js"
import { publishForm } from "./publish.js"
import { leaderNote, queueState } from "./queues.js"
import { raftLink } from "./raft-route.js"
import { replayForm } from "./replay.js"
import { replicas } from "./replicas.js"
/** @typedef {import("./api.js").Item} Item */

/** @type {import("./history.js").Plan[]} */
const plans = [
  { title: "Length", unit: "messages", samples: "lengths", lines: { Messages: "messages_ready" } },
  { title: "Rates", unit: "messages/s", samples: "msg_rates", lines: { In: "message_stats.publish" } },
]

/**
 * How long ago a stream's oldest message was appended.
 * @param {number | undefined} time
 */
export const age = time => time == null ? "–" : duration(Math.max(now() - time, 1000))

/** @param {Item} stream */
const figures = stream => cards(
  ["Messages", number(stream.messages),
    lastKnown(stream)
      || stream.messages > 0 && `offsets ${number(stream.first_offset)} to ${number(stream.next_offset - 1)}`],
  ["Oldest", age(stream.first_timestamp), stream.first_timestamp && moment(stream.first_timestamp, "seconds")],
  ["In", rate(stream.message_stats?.publish_details.rate)],
  ["Highest lag", number(stream.max_offset_lag), counted(stream.consumers, "consumer")],
  ["Size", bytes(stream.message_bytes),
    stream.segments != null && `${bytes(stream.disk_bytes)} in ${counted(stream.segments, "file")}`],
  ["State", queueState(stream), leaderNote(stream)])

/**
 * A form, and the element that shows the messages that it reads.
 * @param {string} source the path of the stream's messages
 */
function reader(source) {
  const element = h("div", { "aria-live": "polite" })

  /** @param {string | number} offset */
  async function show(offset) {
    const page = await get(`${source}?${new URLSearchParams({ offset: `${offset}`, truncate: `${shownBytes}` })}`)
    const more = () => show(page.next_offset)
      .catch(error => fill(element, h("p", { class: "problem" }, complaint(error))))
    fill(element, [
      table("Messages", [
        figure("Offset", "offset", number), column("Time", "timestamp", time => moment(time, "seconds")),
        ...messageColumns, figure("Size", "payload_bytes", bytes),
      ], page.messages, { empty: "There are no messages from this position on." }),
      h("p", { class: "pager" }, page.next_offset < page.end_offset && button("Later messages", more),
        button("Hide", () => fill(element, null))),
    ])
  }

  const position = field("From (first, last or an offset)", "offset", { required: true, value: "last" })
  return [form("Read messages", "Read", position, ({ offset }) => show(offset), { keeps: true }), element]
}

/** @param {string} vhost @param {string} name @param {() => Promise<Item | null>} load */
export function streamPage(vhost, name, load) {
  const own = "queues/" + path(vhost, name), log = "warren/streams/" + path(vhost, name)
  const publishing = publishForm(vhost, "amq.default", name), binding = bindingForm({ vhost, queue: name })
  const replaying = replayForm(own)
  return [
    heading(name, "stream in virtual host " + vhost),
    whileThere(async () => {
      const [stream, why] = await Promise.all([load(), find(own + "/why")])
      return stream && { stream, why }
    }, ({ stream, why }) => [why && verdict(why), figures(stream)],
    () => ["This stream does not exist any more. ", link("All queues", "queues")],
    h("p", { class: "actions" }, jump("Publish", publishing), jump("Replay", replaying), jump("Bind", binding),
      action("Delete", () => remove(own), "The stream was deleted.",
        { question: `Delete ${name} and all its messages?`, then: "#/queues" })),
    help("What these figures mean",
      ["Messages", "Reading does not remove messages. Only retention and truncation do."],
      ["Lag", "The number of messages between a consumer's position and the end of the stream."],
      ["Size", "The messages before compression, and the files of one replica."]),
    h("h2", null, "Consumers"), streamConsumerList(async () => (await load())?.consumer_details ?? []),
    h("h2", null, "Stored offsets"), list({
      label: "Stored offsets", id: "offsets.", source: async () => (await find(log + "/offsets"))?.offsets ?? [],
      key: one => one.name, sort: "-offset_lag",
      columns: [
        { ...column("Name", "name"), kind: "name" }, figure("Lag", "offset_lag", number),
        figure("Offset", "offset", number),
      ],
    }),
    h("h2", null, "Messages"), reader(log + "/messages"),
    h("h2", null, "Replicas"), raftLink(vhost, name),
    live(() => find(`queues/quorum/${path(vhost, name)}/status`), replicas),
    charts(own, plans, { vhost, queue: name }),
    h("h2", null, "Policy and arguments"), live(load, stream => stream && facts(
      ["Policy", policyLink(vhost, stream.policy) ?? "none"],
      ["Operator policy", policyLink(vhost, stream.operator_policy, "operator.")],
      ["Effective policy", settings(stream.effective_policy_definition)], ["Arguments", settings(stream.arguments)])),
    h("h2", null, "Bindings"), bindingList([own + "/bindings"]),
    collapsed("Add a binding", binding), collapsed("Publish a message", publishing),
    collapsed("Replay messages", replaying)),
  ]
}
