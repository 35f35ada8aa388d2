// MQTT clients, sessions and retained messages.

import { parameter, setParameters } from "./address.js"
import { find, get, path, remove } from "./api.js"
import { h } from "./dom.js"
import { bytes, moment, number, yesOrNo } from "./format.js"
import { action } from "./forms.js"
import { list } from "./lists.js"
import { live, livePart, whileThere } from "./live.js"
import { cards, column, connectionLink, facts, figure, heading, link, nodeLink, table } from "./page.js"
import { isAdministrator } from "./session.js"
/** @typedef {import("./api.js").Item} Item */
/** @typedef {import("./page.js").Column} Column */

/** @param {string[]} parts */
const route = (...parts) => "warren/mqtt/" + path(...parts)

/** @param {string} title @param {string} member @returns {Column} */
const name = (title, member) => ({ ...column(title, member), kind: "name" })

const stores = () => live(() => get("warren/mqtt"), rows => table("Stores", [
  { title: "Virtual host", kind: "name", value: one => link(one.vhost, "mqtt", one.vhost) },
  figure("Sessions", "sessions", number), figure("Queued", "queued_messages", number),
  figure("Retained", "retained_messages", number),
  column("Leader", "leader", node => nodeLink(node) ?? h("b", { class: "bad" }, "none")),
  { title: "Replicas online", value: one => `${one.online.length} of ${one.members.length}` },
], rows, { key: one => one.vhost, empty: "No client has needed one yet." }))

const clients = async () =>
  /** @type {Item[]} */ (await get("connections?columns=name,node,user,vhost,mqtt")).filter(one => one.mqtt)

export const mqttPage = () => [
  h("h1", null, "MQTT"),
  h("h2", null, "Stores"), stores(),
  h("h2", null, "Clients"),
  list({
    label: "Clients", source: clients, sort: "mqtt.client_id", hasHosts: true, interval: 5000, size: 25,
    key: one => [one.node, one.name], texts: one => [one.mqtt.client_id, one.user],
    columns: [
      { title: "Client", kind: "name", sort: "mqtt.client_id",
        value: one => connectionLink(one.name, one.mqtt.client_id) },
      figure("Waiting", "mqtt.waiting_messages", number), figure("Unacked", "mqtt.unacknowledged_messages", number),
      figure("Dropped", "mqtt.dropped_messages", number), figure("Subscriptions", "mqtt.subscriptions", number),
      column("Persistent", "mqtt.persistent", yesOrNo), column("User", "user"), column("Node", "node"),
      column("Virtual host", "vhost"),
    ],
  }),
]

/**
 * A table that the store itself filters.
 * @param {string} label @param {string} key the parameter of the filter @param {string} hint
 * @param {(filter: string) => Promise<Item>} load @param {Column[]} columns @param {string} identity
 */
function search(label, key, hint, load, columns, identity) {
  const input = h("input", {
    type: "search", value: parameter(key), placeholder: hint, "aria-label": hint, autocapitalize: "off",
    spellcheck: "false", onchange: () => { setParameters({ [key]: input.value }); part.refresh() },
  })
  const part = livePart(() => load(input.value), page => [
    table(label, columns, page.items, { key: one => one[identity] }),
    page.matching > page.items.length
      && h("p", { class: "faint" }, `${number(page.items.length)} of ${number(page.matching)} are shown.`),
  ], 5000)
  return [h("p", { class: "filter" }, input), part.element]
}

/** @param {string} vhost @param {string} client */
const deleteSession = (vhost, client) => isAdministrator() && action(
  "Delete", () => remove(route(vhost, "sessions", client)), "The session was deleted.",
  { question: `Delete the session of ${client} and its messages?`, label: "Delete session " + client })

/** @param {string} vhost */
const sessions = vhost => search("Sessions", "prefix", "Client identifier begins with",
  prefix => get(route(vhost, "sessions") + "?" + new URLSearchParams({ prefix, sort: "queued_messages", count: "50" })),
  [
    { title: "Client", kind: "name", value: one => link(one.client_id, "mqtt", vhost, one.client_id) },
    figure("Queued", "queued_messages", number), column("Node", "node", node => nodeLink(node) ?? "offline"),
    column("Since", "since", moment), column("User", "user"),
    { title: "", value: one => deleteSession(vhost, one.client_id) },
  ], "client_id")

/** @param {string} vhost @param {Record<string, string>} query */
const retainedRoute = (vhost, query) => route(vhost, "retained") + "?" + new URLSearchParams(query)

/** @param {string} vhost */
const retained = vhost => search("Retained messages", "topic", "Topic filter, such as sensors/#",
  filter => get(retainedRoute(vhost, { filter: filter || "#", count: "50", truncate: "200" })), [
    name("Topic", "topic"),
    { title: "Payload", kind: "body",
      value: one => (one.payload_encoding === "base64" ? "base64: " : "") + one.payload },
    figure("Size", "payload_bytes", bytes), figure("QoS", "qos", number), column("Stored", "stored_at", moment),
    { title: "", value: one => action(
      "Delete", () => remove(retainedRoute(vhost, { filter: one.topic })), "The retained message was deleted.",
      { question: `Delete the retained message of ${one.topic}?`, label: "Delete retained message " + one.topic }) },
  ], "topic")

/** @param {string} vhost */
export const mqttStorePage = vhost => [
  heading(vhost, "MQTT store"),
  whileThere(() => find(route(vhost)), one => [
    cards(
      ["Sessions", number(one.sessions), number(one.connected_sessions) + " connected"],
      ["Queued", number(one.queued_messages)],
      ["Retained", number(one.retained_messages), bytes(one.retained_bytes)]),
    one.shared?.length > 0 && [h("h2", null, "Shared subscriptions"), table("Shared subscriptions", [
      name("Filter", "filter"), figure("Waiting", "waiting_messages", number), figure("Members", "members", number),
    ], one.shared)],
  ], () => ["This virtual host does not exist. ", link("All stores", "mqtt")],
  h("h2", null, "Sessions, longest backlog first"), sessions(vhost),
  isAdministrator() && [h("h2", null, "Retained messages, oldest first"), retained(vhost)]),
]

/** @param {string} vhost @param {string} client */
export const mqttSessionPage = (vhost, client) => [
  heading(client, "MQTT session in ", link(vhost, "mqtt", vhost)),
  whileThere(() => find(route(vhost, "sessions", client)), one => [
    facts(
      [one.node ? "Connected" : "Offline", "since " + moment(one.since)], ["Queued", number(one.queued_messages)],
      ["User", one.user], ["Node", nodeLink(one.node)], ["Will topic", one.will_topic],
      ["Expires", !one.connected && (one.expires_at ? moment(one.expires_at) : "never")]),
    h("h2", null, "Subscriptions"),
    table("Subscriptions", [name("Filter", "filter"), figure("QoS", "qos", number)], one.subscriptions),
  ], () => ["This session has ended. ", link("All sessions", "mqtt", vhost)],
  h("p", { class: "actions" }, deleteSession(vhost, client))),
]
