// Connections and channels of all nodes, and one connection with what it does.

import { find, get, path, remove } from "./api.js"
import { consumerList } from "./consumers.js"
import { h } from "./dom.js"
import { bytes, moment, number, rate, yesOrNo } from "./format.js"
import { action, field, form, jump, tell } from "./forms.js"
import { charts } from "./history.js"
import { list } from "./lists.js"
import { live, whileThere } from "./live.js"
import { cards, column, connectionLink, facts, figure, heading, link, nodeLink, settings, table } from "./page.js"
import { isAdministrator, isMonitor, session } from "./session.js"
/** @typedef {import("./api.js").Item} Item */

/** @param {string} text */
const state = text => h("span", { class: text.startsWith("block") && "warn" }, text)

/**
 * Clients of several nodes may have the same addresses.
 * @param {Item} one
 */
const key = one => [one.node, one.name]

/** The API filters by addresses alone, and people know their clients by other names: so the page has them all. */
async function connections() {
  /** @type {Item[]} */
  const all = await get("connections?columns=name,user_provided_name,peer_host,peer_port,node,user,vhost,state,ssl,"
    + "protocol,channels,recv_oct,send_oct")
  return all.map(one => ({ ...one, title: one.user_provided_name ?? one.name }))
}

/** @param {() => Promise<Item[]>} source */
const channelList = source => list({
  label: "Channels", id: "channels.", source, key, hasHosts: true, interval: 5000,
  texts: one => [one.name, one.user, one.node],
  columns: [
    { title: "Channel", kind: "name", sort: "name",
      value: one => link(one.name, "clients", one.connection_details.name) },
    figure("Unacked", "messages_unacknowledged", number),
    figure("Prefetch", "prefetch_count", count => count || "unlimited"),
    figure("Consumers", "consumer_count", number), figure("Unconfirmed", "messages_unconfirmed", number),
    figure("Published", "message_stats.publish", number), figure("Delivered", "message_stats.deliver_get", number),
    column("Confirms", "confirm", yesOrNo), column("User", "user"), column("Node", "node"),
  ],
})

const protocols = () => live(() => get("warren/protocols"), rows => table("Protocols", [
  { title: "Protocol", kind: "name", value: one => one.protocol },
  figure("Connections", "connections", number), figure("Consumers", "consumers", number),
  figure("Published", "publish_rate", rate), figure("Delivered", "deliver_rate", rate),
], rows, { key: one => one.protocol }), 5000)

export const clientsPage = () => [
  h("h1", null, "Clients"),
  list({
    label: "Connections", source: connections, sort: "title", key, hasHosts: true, interval: 3000, size: 25,
    texts: one => [one.title, one.name, one.user, one.node, one.protocol],
    columns: [
      { title: "Connection", kind: "name", sort: "title", value: one => connectionLink(one.name, one.title) },
      column("State", "state", state), column("Protocol", "protocol"), column("User", "user"),
      { title: "From", sort: "name", value: one => `${one.peer_host}:${one.peer_port}` },
      column("Node", "node"), column("Virtual host", "vhost"), column("TLS", "ssl", yesOrNo),
      figure("Channels", "channels", number), figure("Received", "recv_oct", bytes), figure("Sent", "send_oct", bytes),
      { title: "", value: one => (isAdministrator() || one.user === session.user.name) && action(
        "Close", () => remove("connections/" + path(one.name)), "The connection was closed.",
        { question: `Close ${one.title}?`, label: "Close " + one.title }) },
    ],
  }),
  h("h2", null, "Channels"), channelList(() => get("channels")),
  isMonitor() && [h("h2", null, "Protocols"), protocols()],
]

/** @param {string} name */
export function connectionPage(name) {
  const own = "connections/" + path(name)
  const top = heading(name, "connection")
  const closing = form("Close the connection", "Close", field("Reason (sent to the client)", "reason"),
    async ({ reason }) => {
      await remove(own, reason)
      tell("The connection was closed.")
    })
  const consumers = async () => /** @type {Item[]} */ (await get("consumers"))
    .filter(one => one.channel_details.connection_name === name)
  const actions = h("p", { class: "actions" }, jump("Close", closing))
  return [
    top,
    whileThere(() => find(own), one => {
      const title = top.querySelector("h1")
      if (title && one.user_provided_name && title.textContent === name) title.textContent = one.user_provided_name
      const { capabilities, ...properties } = one.client_properties
      return [
        cards(
          ["State", state(one.state), "connected since " + moment(one.connected_at)],
          ["Channels", number(one.channels)], ["Received", bytes(one.recv_oct)], ["Sent", bytes(one.send_oct)]),
        facts(
          ["Addresses", one.name], ["User", one.user], ["Virtual host", one.vhost], ["Node", nodeLink(one.node)],
          ["Protocol", one.protocol], ["TLS", yesOrNo(one.ssl)],
          ["Heartbeat", one.timeout ? one.timeout + " s" : "none"], ["Client", settings(properties)]),
      ]
    }, () => ["This connection is closed. ", link("All clients", "clients")],
    actions,
    charts(own, [
      { title: "Data", unit: "bytes/s", samples: "data_rates", lines: { Received: "recv_oct", Sent: "send_oct" } }]),
    h("h2", null, "Consumers"), consumerList(consumers, "queue"),
    h("h2", null, "Channels"), channelList(async () => await find(own + "/channels") ?? []),
    h("h2", null, "Close"), closing),
  ]
}
