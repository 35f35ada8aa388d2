// Consumers, with what each holds and how fast it answers.

import { now } from "./api.js"
import { h } from "./dom.js"
import { moment, number, rate } from "./format.js"
import { list } from "./lists.js"
import { column, connectionLink, figure, queueLink } from "./page.js"
/** @typedef {import("./api.js").Item} Item */

/**
 * Between two answers every consumer is quiet for a moment.
 * @param {number | undefined} since
 */
const quiet = since => since != null && now() - since > 5000 && h("span", { class: "warn" }, moment(since, "seconds"))

/** @type {Record<string, import("./page.js").Column>} */
const names = {
  connection: {
    title: "Connection", kind: "name", sort: "channel_details.connection_name",
    value: ({ channel_details: channel }) => connectionLink(channel.connection_name, channel.user_provided_name),
  },
  queue: { title: "Queue", kind: "name", sort: "queue.name", value: one => queueLink(one.queue) },
}

/**
 * @param {() => Promise<Item[]>} source @param {"connection" | "queue"} name what tells them apart on this page
 * @param {import("./page.js").Column[]} figures
 */
const consumers = (source, name, figures) => list({
  label: "Consumers", id: "consumers.", source, sort: names[name].sort,
  key: one => [one.channel_details.node, one.channel_details.name, one.consumer_tag],
  texts: ({ channel_details: channel, ...one }) =>
    [one.consumer_tag, one.queue.name, channel.connection_name, channel.user_provided_name],
  columns: [
    names[name], ...figures,
    column("Tag", "consumer_tag"), column("Protocol", "protocol"), column("Node", "channel_details.node"),
  ],
})

/** @param {() => Promise<Item[]>} source @param {"connection" | "queue"} name what tells them apart on this page */
export const consumerList = (source, name) => consumers(source, name, [
  { ...figure("Unacked", "messages_unacknowledged", number),
    value: one => [number(one.messages_unacknowledged), one.stream && ` (lag ${number(one.stream.offset_lag)})`] },
  { title: "Acks", kind: "number", sort: "ack_rate",
    value: one => one.ack_required ? rate(one.ack_rate) : "automatic" },
  figure("Prefetch", "prefetch_count", count => count || "unlimited"),
  column("No ack since", "quiet_since", quiet),
])

/** @param {() => Promise<Item[]>} source */
export const streamConsumerList = source => consumers(source, "connection", [
  figure("Lag", "stream.offset_lag", number), figure("Next offset", "stream.next_offset", number),
  figure("Consumed", "stream.consumed", number),
  column("State", "activity_status", state => state.replace("_", " ")),
])
