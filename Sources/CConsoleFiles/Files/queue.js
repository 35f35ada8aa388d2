// One queue: why it is as it is, since when, and what can be done with it.

import { find, path, post, remove } from "./api.js"
import { bindingForm, bindingList } from "./bindings.js"
import { consumerList } from "./consumers.js"
import { h } from "./dom.js"
import { bytes, counted, moment, number, rate } from "./format.js"
import { action, field, form, jump } from "./forms.js"
import { charts } from "./history.js"
import { live, whileThere } from "./live.js"
import { messageViewer } from "./messages.js"
import { cards, column, facts, figure, heading, link, nodeLink, policyLink, settings, table } from "./page.js"
import { publishForm } from "./publish.js"
import { queueState } from "./queues.js"
import { replicas } from "./replicas.js"
/** @typedef {import("./api.js").Item} Item */

/** The ways to leave a queue without an acknowledgement. */
const endings = {
  "Beyond the length limit": "maxlen", Expired: "expired", Rejected: "rejected",
  "Failed too often": "delivery_limit", Purged: "purged",
}

/** @type {import("./history.js").Plan[]} */
const plans = [
  { title: "Queued", unit: "messages", samples: "lengths", lines: {
    Ready: "messages_ready", Unacknowledged: "messages_unacknowledged" } },
  { title: "Rates", unit: "messages/s", samples: "msg_rates", rare: ["Redelivered"], lines: {
    In: "message_stats.publish", Out: "message_stats.deliver_get", Acknowledged: "message_stats.ack",
    Redelivered: "message_stats.redeliver" } },
  { title: "Subscribed", unit: "consumers", samples: "lengths", lines: { Consumers: "consumers" } },
  { title: "Dropped", unit: "messages/s", samples: "msg_rates", rare: Object.keys(endings),
    lines: Object.fromEntries(Object.entries(endings).map(([words, kind]) => [words, "messages_ended." + kind])) },
]

const harmless = ["none", "draining", "delayed"]
const grave = ["minority", "no_leader", "disk_alarm", "memory_alarm"]

/** @param {Item} finding */
const sentence = ({ sentence, since }) => sentence + (since ? " since " + moment(since) : "") + "."

/** @param {Item} why */
function verdict(why) {
  const quality = harmless.includes(why.cause) ? "calm" : grave.includes(why.cause) ? "grave" : "troubled"
  return h("div", { class: "verdict " + quality, key: "verdict" }, h("b", null, sentence(why)),
    why.findings?.slice(1).map((/** @type {Item} */ finding) => h("div", null, sentence(finding))))
}

/** @param {Item} queue */
const figures = ({ message_stats: stats, ...queue }) => cards(
  ["Ready", number(queue.messages_ready), queue.messages_delayed > 0 && number(queue.messages_delayed) + " delayed"],
  ["Unacknowledged", number(queue.messages_unacknowledged), counted(queue.consumers, "consumer")],
  ["In", rate(stats?.publish_details.rate)],
  ["Out", rate(stats?.deliver_get_details.rate), rate(stats?.ack_details.rate) + " acknowledged"],
  ["Size", bytes(queue.message_bytes), queue.type],
  ["State", queueState(queue), queue.leader ? ["led by ", nodeLink(queue.leader)] : "without a leader"])

/** @param {Item} queue @param {string} own */
function dropped({ messages_ended: counts, messages_dlx: waiting }, own) {
  const rows = Object.entries(endings).map(([why, kind]) => ({ why, count: counts?.[kind] })).filter(row => row.count)
  return [
    rows.length ? table("Dropped", [column("Why", "why"), figure("Messages", "count", number)], rows)
      : h("p", { class: "faint" }, counts ? "Nothing, since its leader's node started." : "Not known."),
    counts?.dropped > 0 && h("p", null, `${number(counts.dropped)} are gone, as there is no dead letter exchange.`),
    waiting > 0 && h("p", { key: "dead letters" },
      `${number(waiting)} dead letters wait to be published elsewhere, or failed too often. `,
      action("Put back", () => post(own + "/dead-letters/requeue"), "They are in the queue again."), " ",
      action("Delete them", () => remove(own + "/dead-letters"), "They are deleted.",
        { question: "Delete all dead letters?" })),
  ]
}

/** @param {Item} queue */
const rules = queue => facts(
  ["Policy", policyLink(queue.vhost, queue.policy) ?? "none"],
  ["Operator policy", policyLink(queue.vhost, queue.operator_policy, "operator.")],
  ["Effective policy", settings(queue.effective_policy_definition)], ["Arguments", settings(queue.arguments) ?? "none"],
  ["Delivery limit", typeof queue.delivery_limit === "number" ? queue.delivery_limit
    : queue.leader ? "none" : "not known"],
  ["Lasts", queue.exclusive ? "as long as its connection" : queue.auto_delete && "until its last consumer leaves"])

/** @param {string} own @param {() => void} onMove */
const moveForm = (own, onMove) => form("Move all messages", "Move all messages",
  field("To queue", "destination", { required: true }), async ({ destination }, say) => {
    for (let moved = 0; ;) {
      const step = await post(own + "/move", { destination })
      moved += step.messages
      onMove()
      if (!step.messages) return `${counted(moved, "message is", "messages are")} in ${destination} now.`
      say(`${number(moved)} messages moved …`)
    }
  })

/** @param {string} vhost @param {string} name */
export function queuePage(vhost, name) {
  const own = "queues/" + path(vhost, name)
  /** @type {Promise<Item | null> | null} */
  let asking = null
  // The parts of the page that ask at the same time share the answer.
  const load = () => asking ??= find(own).finally(() => { asking = null })
  const viewer = messageViewer(own), moving = moveForm(own, viewer.clear)
  const publishing = publishForm(vhost, "amq.default", name), binding = bindingForm({ vhost, queue: name })
  return [
    heading(name, "queue in virtual host " + vhost),
    whileThere(async () => {
      const [queue, why] = await Promise.all([load(), find(own + "/why")])
      return queue && { queue, why }
    }, ({ queue, why }) => [why && verdict(why), figures(queue)],
    () => ["There is no such queue: it was deleted, or never declared. ", link("All queues", "queues")],
    h("p", { class: "actions" },
      viewer.button, jump("Publish", publishing), jump("Move", moving), jump("Bind", binding),
      action("Purge", () => remove(own + "/contents").then(viewer.clear), "The queue is empty.",
        { question: `Delete all messages of ${name}?` }),
      action("Delete", () => remove(own), "The queue is deleted.",
        { question: `Delete ${name} with its messages?`, then: "#/queues" })),
    viewer.element, charts(own, plans, { vhost, queue: name }),
    h("h2", null, "Consumers"), consumerList(async () => (await load())?.consumer_details ?? [], "connection"),
    live(load, queue => queue && h("div", { class: "halves" },
      h("section", null, h("h2", null, "Dropped"), dropped(queue, own)),
      h("section", null, h("h2", null, "Policy and arguments"), rules(queue)))),
    h("h2", null, "Bindings"), bindingList([own + "/bindings"]), binding,
    h("h2", null, "Publish"), publishing, h("h2", null, "Move"), moving,
    h("h2", null, "Replicas"), live(() => find(`queues/quorum/${path(vhost, name)}/status`), replicas)),
  ]
}
