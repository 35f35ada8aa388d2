// Failovers, elections and the event logs of all nodes.

import { h } from "./dom.js"
import { elections, gap, suspicion } from "./failovers.js"
import { counted, duration, moment } from "./format.js"
import { list } from "./lists.js"
import { allFailovers } from "./outages.js"
import { column, figure, queueLink } from "./page.js"
import { eventKey, groupName, timeline } from "./timeline.js"
/** @typedef {import("./api.js").Item} Item */

/** @param {Item} event */
function describe(event) {
  const time = duration(event.duration_microseconds / 1000)
  const place = (event.queue ? "queue " : "") + groupName(event)
  switch (event.event) {
    case "node_up": return `${event.node} is reachable`
    case "node_suspected": return `${event.node} is suspected: ${suspicion(event)}`
    case "stood_still": return `Was paused for ${time}`
    case "campaigned": return `Started an election for ${place} in term ${event.term}`
    case "elected": return `Became the leader of ${place} in term ${event.term}` + (event.gap_microseconds == null ? ""
      : `, ${gap(event.gap_microseconds)} after ${event.node} ${event.reason === "lost" ? "was lost" : "stepped down"}`)
    case "committed": return `Committed its first entry as the leader of ${place}`
    case "stepped_down": return `Stepped down as the leader of ${place}`
    case "all_led": return `${counted(event.groups, "Raft group has", "Raft groups have")} a leader again after ${time}`
    case "members_changed": return `The replicas of ${place} are now on ${event.members.join(", ")}`
    case "node_joined": return `${event.node} joined the cluster`
    case "node_left": return `${event.node} was removed from the cluster`
    case "alarm_raised": return `Raised a ${event.resource} alarm: publishers are blocked`
    case "alarm_cleared": return `Cleared its ${event.resource} alarm`
    default: return event.event
  }
}

export const eventsPage = () => [
  h("h1", null, "Events"),
  h("h2", null, "Failovers"),
  allFailovers(),
  h("h2", null, "Elections by queue"),
  h("p", { class: "faint" }, "The leaderless time starts when the failure is detected and ends with the election. ",
    "Each node keeps its elections and its event log until it restarts."),
  list({
    label: "Elections", id: "gaps.", source: async () => elections(await timeline()), sort: "-microseconds", size: 10,
    key: eventKey, texts: event => [groupName(event), event.node], hasHosts: true, interval: 1000,
    columns: [
      { title: "Queue", kind: "name", sort: "queue",
        value: event => event.queue ? queueLink({ vhost: event.vhost, name: event.queue }) : groupName(event) },
      figure("Leaderless time", "gap_microseconds", gap),
      column("When", "microseconds", time => moment(time / 1000, "seconds")),
      column("Previous leader", "node"), column("New leader", "observer"),
    ],
  }),
  h("h2", null, "Event log"),
  list({
    label: "Events", source: timeline, sort: "-microseconds", key: eventKey, interval: 1000,
    texts: event => [event.observer, describe(event)],
    columns: [
      column("Time", "microseconds", time => moment(time / 1000, "milliseconds")),
      { title: "Event", kind: "long", value: describe }, column("Node", "observer"),
    ],
  }),
]
