// What the nodes learned of each other and of who leads, on one timeline.

import { h } from "./dom.js"
import { elections, failoverTable, gap, suspicion } from "./failovers.js"
import { duration, moment } from "./format.js"
import { list } from "./lists.js"
import { live } from "./live.js"
import { column, figure, queueLink } from "./page.js"
import { eventKey, groupName, timeline } from "./timeline.js"
/** @typedef {import("./api.js").Item} Item */

/** @param {Item} event */
function describe(event) {
  const time = duration(event.duration_microseconds / 1000)
  const place = (event.queue ? "queue " : "") + groupName(event)
  switch (event.event) {
    case "node_up": return `hears ${event.node}`
    case "node_suspected": return `gives ${event.node} up: ${suspicion(event)}`
    case "stood_still": return `stood still for ${time}`
    case "campaigned": return `asks for votes for ${place} in term ${event.term}`
    case "elected": return `leads ${place} in term ${event.term}` + (event.gap_microseconds == null ? ""
      : `, ${gap(event.gap_microseconds)} after ${event.node} ${event.reason === "lost" ? "was lost" : "stepped down"}`)
    case "committed": return `confirms again for ${place}`
    case "stepped_down": return `leads ${place} no more`
    case "all_led":
      return `knows ${event.groups === 1 ? "the leader" : `leaders of all ${event.groups} queues`} again, after ${time}`
    case "members_changed": return `has ${place} on ${event.members.join(", ")} now`
    case "node_joined": return `takes ${event.node} into the cluster`
    case "node_left": return `lets ${event.node} go from the cluster`
    case "alarm_raised": return `lacks ${event.resource}: publishers have to wait`
    case "alarm_cleared": return `has enough ${event.resource} again`
    default: return event.event
  }
}

export const eventsPage = () => [
  h("h1", null, "Events"),
  h("h2", null, "Failovers"),
  h("p", { class: "faint" }, "A gap lasts from when a queue's leader was given up until it had another."),
  live(timeline, events => failoverTable(events, 20), 1000),
  h("h2", null, "Each queue's gap"),
  list({
    label: "Gaps", id: "gaps.", source: async () => elections(await timeline()), sort: "-microseconds", size: 10,
    key: eventKey, texts: event => [groupName(event), event.node], hasHosts: true, interval: 1000,
    columns: [
      { title: "Queue", kind: "name", sort: "queue",
        value: event => event.queue ? queueLink({ vhost: event.vhost, name: event.queue }) : groupName(event) },
      figure("Gap", "gap_microseconds", gap), column("When", "microseconds", time => moment(time / 1000, "seconds")),
      column("Leader before", "node"), column("Leader since", "observer"),
    ],
  }),
  h("h2", null, "Timeline"),
  list({
    label: "Events", source: timeline, sort: "-microseconds", key: eventKey, interval: 1000,
    texts: event => [event.observer, describe(event)],
    columns: [
      column("Time", "microseconds", time => moment(time / 1000, "milliseconds")),
      { title: "What it learned", kind: "long", value: describe }, column("Node", "observer"),
    ],
  }),
]
