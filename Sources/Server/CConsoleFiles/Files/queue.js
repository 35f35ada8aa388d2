// The page of one queue: its diagnosis, replicas, history and actions.

import { find, path, post, remove } from "./api.js"
import { bindingForm, bindingList } from "./bindings.js"
import { consumerList } from "./consumers.js"
import { verdict } from "./diagnosis.js"
import { fill, h } from "./dom.js"
import { bytes, counted, lastKnown, moment, number, rate } from "./format.js"
import { action, field, form, jump } from "./forms.js"
import { charts } from "./history.js"
import { live, whileThere } from "./live.js"
import {
  button, cards, collapsed, column, facts, figure, heading, link, messagesLink, policyLink, settings, table,
} from "./page.js"
import { publishForm } from "./publish.js"
import { hasParked, leaderNote, queueHelp, queueState } from "./queues.js"
import { raftLink } from "./raft-route.js"
import { replayForm } from "./replay.js"
import { replicas } from "./replicas.js"
import { age, streamPage } from "./stream.js"
/** @typedef {import("./api.js").Item} Item */

/** The ways to leave a queue without an acknowledgement. */
const endings = {
  "Over the length limit": "maxlen", Expired: "expired", Rejected: "rejected",
  "Over the delivery limit": "delivery_limit", Purged: "purged",
}
/** Further ways, which have counters but no charts. */
const removals = {
  Duplicate: "duplicates", Replaced: "replaced", Cancelled: "cancelled", "Deleted by an operator": "removed",
  "Moved to another queue": "moved", "Cancellation (x-cancel)": "cancellations",
}

/** @type {import("./history.js").Plan[]} */
const plans = [
  { title: "Queued", unit: "messages", samples: "lengths", lines: {
    Ready: "messages_ready", Unacknowledged: "messages_unacknowledged" } },
  { title: "Rates", unit: "messages/s", samples: "msg_rates", rare: ["Redelivered"], lines: {
    In: "message_stats.publish", Out: "message_stats.deliver_get", Acknowledged: "message_stats.ack",
    Redelivered: "message_stats.redeliver" } },
  { title: "Consumers", unit: "subscribed", samples: "lengths", lines: { Consumers: "consumers" } },
  { title: "Dropped", unit: "messages/s", samples: "msg_rates", rare: Object.keys(endings),
    lines: Object.fromEntries(Object.entries(endings).map(([words, kind]) => [words, "messages_ended." + kind])) },
]

/** @param {Item} queue */
const figures = ({ message_stats: stats, ...queue }) => cards(
  ["Ready", number(queue.messages_ready),
    lastKnown(queue)
      || queue.messages_delayed > 0 && messagesLink(number(queue.messages_delayed) + " delayed", queue, "delayed")],
  ["Unacknowledged", number(queue.messages_unacknowledged), counted(queue.consumers, "consumer")],
  ["In", rate(stats?.publish_details.rate)],
  ["Out", rate(stats?.deliver_get_details.rate), rate(stats?.ack_details.rate) + " acknowledged"],
  ["Size", bytes(queue.message_bytes), queue.type],
  ["State", queueState(queue), leaderNote(queue)])

/** @param {Item} queue @param {string} own */
const parked = (queue, own) => h("p", { class: "verdict troubled actions", key: "parked" },
  messagesLink(`${counted(queue.messages_dlx, "message is", "messages are")} parked.`, queue, "parked"),
  action("Requeue all", () => post(own + "/dead-letters/requeue"), "The messages were requeued."),
  action("Delete all", () => remove(own + "/dead-letters"), "The messages were deleted.",
    { question: `Delete ${counted(queue.messages_dlx, "parked message")}?` }))

/**
 * What deleting a queue destroys. Without a leader, the counts are unknown.
 * @param {Item | null} queue
 */
function contents(queue) {
  if (!queue?.leader || queue.counts_stale) return "all its messages"
  const { messages, messages_delayed: delayed = 0, messages_dlx: parked = 0 } = queue
  const unseen = [delayed && number(delayed) + " delayed", parked && number(parked) + " parked"].filter(Boolean)
  return `its ${counted(messages + delayed + parked, "message")}` + (unseen.length ? ` (${unseen.join(", ")})` : "")
}

/** @param {Item} queue */
function dropped({ messages_ended: counts }) {
  const rows = Object.entries({ ...endings, ...removals })
    .map(([why, kind]) => ({ why, count: counts?.[kind] })).filter(row => row.count)
  return [
    rows.length ? table("Dropped", [column("Reason", "why"), figure("Messages", "count", number)], rows)
      : h("p", { class: "faint" }, counts ? "None since the leader's node started." : "Unknown."),
    counts?.dropped > 0 && h("p", null,
      `${counted(counts.dropped, "message was", "messages were")} discarded because there is no dead-letter exchange.`),
  ]
}

/** @param {Item} queue */
const rules = queue => facts(
  ["Policy", policyLink(queue.vhost, queue.policy) ?? "none"],
  ["Operator policy", policyLink(queue.vhost, queue.operator_policy, "operator.")],
  ["Effective policy", settings(queue.effective_policy_definition)], ["Arguments", settings(queue.arguments) ?? "none"],
  ["Delivery limit", typeof queue.delivery_limit === "number" ? queue.delivery_limit
    : queue.leader ? "none" : "unknown"],
  ["Groups", queue.groups > 0 && `${number(queue.groups_eligible)} of ${number(queue.groups)} eligible, `
    + counted(queue.messages_blocked, "blocked message")],
  ["Critical zones", queue.critical_zones?.length > 0 && queue.critical_zones.join(", ")],
  ["Deduplication keys", queue.deduplication_keys > 0 && number(queue.deduplication_keys)],
  ["Deleted", queue.exclusive ? "when its connection closes" : queue.auto_delete && "when its last consumer leaves"])

/** @param {string} own */
const moveForm = own => form("Move all messages", "Move all messages",
  field("To queue", "destination", { required: true }), async ({ destination }, say) => {
    // Few visits need this module, so the page does not wait for it.
    const { Scan } = await import("./browser-scan.js")
    const scan = new Scan("POST", own + "/messages/move", { destination }), notes = new Set()
    let moved = 0
    while (!scan.isFinished) {
      const step = await scan.step()
      moved += step.messages
      for (const note of step.notes) notes.add(note)
      say(`${number(moved)} messages moved …`)
    }
    return [`Moved ${counted(moved, "message")} to ${destination}.`, ...notes].join(" ")
  })

/** @param {Item} history */
const historyFacts = ({ messages, message_bytes: size, disk_bytes: stored, first_timestamp: first }) => facts(
  ["Acknowledged messages", number(messages)], ["Size", `${bytes(size)}, ${bytes(stored)} on each replica's disk`],
  ["Oldest", first != null && `${age(first)} (acknowledged at ${moment(first, "seconds")})`])

/**
 * The page of a queue or a stream. Which of them it is becomes known with the first answer.
 * @param {string} vhost @param {string} name
 */
export function queuePage(vhost, name) {
  const element = h("div", { "aria-busy": "true" }, heading(name), h("p", { class: "faint" }, "Loading …"))
  /** @type {boolean | undefined} */
  let isStream
  /** @type {Promise<Item | null> | null} */
  let asking = null
  // The parts of the page that ask at the same time share the answer.
  const load = () => asking ??= find("queues/" + path(vhost, name)).finally(() => { asking = null }).then(queue => {
    // The name has been declared with the other type since the page was built.
    const isOutdated = queue && isStream === (queue.type !== "stream")
    if (isOutdated && element.isConnected) dispatchEvent(new HashChangeEvent("hashchange"))
    return queue
  })
  load().catch(() => null).then(queue => {
    if (!element.isConnected) return
    isStream = queue?.type === "stream"
    fill(element, (isStream ? streamPage : plainQueuePage)(vhost, name, load))
    element.removeAttribute("aria-busy")
  })
  return element
}

/** @param {string} vhost @param {string} name @param {() => Promise<Item | null>} load */
function plainQueuePage(vhost, name, load) {
  const own = "queues/" + path(vhost, name)
  const history = h("section", { hidden: true }, h("h2", null, "Kept for replay"), live(load, queue => {
    history.hidden = !queue?.history
    return queue?.history && historyFacts(queue.history)
  }), collapsed("Replay messages", replayForm(own, name)))
  /** @type {Item | null} */
  let latest = null
  const moving = moveForm(own)
  const publishing = publishForm(vhost, "amq.default", name), binding = bindingForm({ vhost, queue: name })
  const actions = h("p", { class: "actions" },
    button("Browse messages", () => { location.hash = `#/${own}/messages` }),
    jump("Publish", publishing), jump("Move", moving), jump("Bind", binding),
    action("Purge", () => remove(own + "/contents"), "The queue was purged.",
      { question: `Delete all ready messages in ${name}?` }),
    action("Delete", () => remove(own), "The queue was deleted.",
      { question: () => `Delete ${name} and ${contents(latest)}?`, then: "#/queues" }))
  const pausing = h("div", { "aria-busy": "true" })
  import("./pausing.js").then(module => module.addPausing(pausing, actions, own, load), () => {})
    .finally(() => pausing.removeAttribute("aria-busy"))
  return [
    heading(name, "queue in virtual host " + vhost),
    whileThere(async () => {
      const [queue, why] = await Promise.all([load(), find(own + "/why")])
      latest = queue
      return queue && { queue, why }
    }, ({ queue, why }) => [why && verdict(why), figures(queue), hasParked(queue, why?.findings) && parked(queue, own)],
    () => ["This queue does not exist. It was deleted or never declared. ", link("All queues", "queues")],
    actions, queueHelp(),
    h("h2", null, "Replicas"), raftLink(vhost, name),
    live(() => find(`queues/quorum/${path(vhost, name)}/status`), replicas),
    charts(own, plans, { vhost, queue: name }),
    h("h2", null, "Consumers"), consumerList(async () => (await load())?.consumer_details ?? [], "connection"),
    history,
    live(load, queue => queue && h("div", { class: "halves" },
      h("section", null, h("h2", null, "Dropped"), dropped(queue)),
      h("section", null, h("h2", null, "Policy and arguments"), rules(queue)))),
    h("h2", null, "Bindings"), bindingList([own + "/bindings"]),
    collapsed("Add a binding", binding), collapsed("Publish a message", publishing),
    collapsed("Move messages", moving), pausing),
  ]
}
