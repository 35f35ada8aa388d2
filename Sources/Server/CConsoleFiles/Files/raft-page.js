// The console's page with the live view of one queue or stream, and the timelines of its failovers.

import { parameter } from "./address.js"
import { find, path } from "./api.js"
import { fill, h } from "./dom.js"
import { tell } from "./forms.js"
import { live } from "./live.js"
import { help, link } from "./page.js"
import { failoverTimelines } from "./raft-timeline.js"
import { raftView } from "./raft-view.js"
/** @typedef {import("./api.js").Item} Item */

const explanation = () => help("What these terms mean",
  ["Term", "A period with at most one leader. Each election starts a new term."],
  ["Pre-vote", "A trial vote. A replica starts an election only if a majority would vote for it."],
  ["Committed", "Stored on a majority of the replicas. Only then is a message confirmed to its publisher."],
  ["Conflicting", "Written by an earlier leader and never committed. The new leader will overwrite the entry."],
  ["Unreachable", "The node did not answer the node that serves this page. It may still be running, "
    + "or run a release without this view."])

/**
 * Changes whenever the timelines may have changed: with a term, a step after an election, or the nodes that answer.
 * @param {Item} state
 */
const progress = state => JSON.stringify(state.nodes.map((/** @type {Item} */ { node, incarnation, replica, events }) =>
  [node, incarnation, replica?.term, events.map((/** @type {Item} */ one) => one.event)
    .filter((/** @type {string} */ kind) => !kind.includes("vote"))]).sort())

/** @param {string} vhost @param {string} name */
export function raftPage(vhost, name) {
  const own = "warren/raft/" + path(vhost, name), body = h("div"), timelines = failoverTimelines()
  /** @type {ReturnType<typeof raftView> | null} */
  let view = null
  /** @type {Item | null | undefined} */
  let state
  let loadedAt = "", isLoading = false

  /**
   * Is not awaited, so that a slow answer does not hold up the picture. After a failure, the next poll tries again.
   * @param {string} current
   */
  async function loadTimelines(current) {
    if (isLoading || current === loadedAt) return
    isLoading = true
    const all = await find(own + "/failovers").catch(() => null)
    isLoading = false
    if (!all || !body.isConnected) return
    timelines.update(all)
    if (!loadedAt && parameter("at")) {
      if (timelines.choose(1000 * Number(parameter("at")))) timelines.element.scrollIntoView()
      else tell("No reachable node has the timeline of that failover.", true)
    }
    loadedAt = current
  }

  async function load() {
    if (document.hidden) return
    state = await find(own)
    if (!state) return fill(body, view = null)
    if (!view) {
      view = raftView()
      fill(body, [view.element, h("h2", null, "Failovers"), timelines.element, explanation()])
    }
    view.update(state)
    loadTimelines(progress(state))
  }

  // Poll every 200 ms, because an election is brief. A hidden tab asks nothing.
  return [
    live(load, () => state === null && h("p", { class: "verdict" },
      "This queue does not exist. It was deleted or never declared. ",
      link("All queues", "queues")), 200),
    body,
  ]
}
