// The live view of one Raft group. It fetches nothing, so that the console and `warren local ui` can both show it.

import { fill, h, morph } from "./dom.js"
import { clock } from "./format.js"
import { clusterPicture, controlPlace } from "./raft-cluster.js"
import { logComparison, logLegend } from "./raft-logs.js"
import { rateChart } from "./raft-rate.js"
import { interpret, summary } from "./raft-state.js"
/** @typedef {import("./raft-state.js").Item} Item */
/** @typedef {import("./raft-state.js").Group} Group */
/** @typedef {import("./dom.js").Child} Child */

/** @param {string} title @param {string} remark */
const caption = (title, remark) => h("figcaption", null, h("b", null, title), " ", h("span", null, remark))

/**
 * Newest first. A node without a majority repeats its request, so only the last of equal events is listed.
 * @param {Group} group
 */
function eventList({ events, short }) {
  const distinct = [...new Map(events.map(event => [event.node + " " + event.text, event]))]
    .sort(([, a], [, b]) => a.microseconds - b.microseconds).slice(-40).reverse()
  if (!distinct.length) return h("p", { class: "faint" }, "None reported in the last minute.")
  return h("ol", null, distinct.map(([key, { microseconds, node, text }]) => h("li", { key },
    h("time", null, clock(microseconds / 1000, "milliseconds")), " ",
    h("span", null, h("b", null, short(node)), " ", short(text)))))
}

/**
 * A node with its log. The controls belong to the caller, so they stay outside the parts that are morphed.
 * @param {string} name @param {Child} controls
 */
function replicaRow(name, controls) {
  const head = h("div", { class: "raft-head" }), log = h("div"), buttons = controls && h("div", null, controls)
  const element = h("div", { class: "raft-replica", "data-node": name, role: "group", "aria-label": name },
    head, log)
  /** @param {Group} group @param {import("./raft-state.js").Member} member @param {Item} drawn */
  function update({ leader, short }, { role, title, detail, replica }, { notes, cells }) {
    for (const [key, value] of Object.entries({ role, term: replica?.term, commit: replica?.commit_index })) {
      if (value == null) delete element.dataset[key]; else element.dataset[key] = value
    }
    morph(head, [
      h("span", null, h("b", null, short(name)), " ", name === leader?.name && "★ ", title, !replica && " " + detail),
      h("span", { class: "raft-notes" }, notes)])
    morph(log, cells)
  }
  /**
   * Puts the controls on the node in the picture, or under its log if there is no room.
   * @param {ReturnType<typeof controlPlace>} place @param {HTMLElement} picture
   */
  function placeControls(place, picture) {
    if (!(buttons instanceof HTMLElement)) return
    buttons.className = !place ? "raft-controls" : place.isBelow ? "raft-on-node raft-below" : "raft-on-node"
    if (place) buttons.style.setProperty("--x", 100 * place.share + "%")
    const parent = place ? picture : element
    parent.append(buttons)
  }
  return { element, update, placeControls }
}

/**
 * @param {object} options
 * @param {(name: string) => Child} [options.nodeControls] is called once for each node
 * @param {import("./raft-cluster.js").OnConnection} [options.onConnection] makes each connection a button
 */
export function raftView({ nodeControls, onConnection } = {}) {
  const verdict = h("p", { class: "verdict", role: "status" }), drawing = h("div")
  const picture = h("div", { class: "raft-picture" }, drawing)
  const ruler = h("div"), replicas = h("div", { class: "raft-replicas" }), chart = h("figure", { class: "raft-rate" })
  const events = h("div", { class: "raft-events", tabindex: 0, role: "region", "aria-label": "Recent events" })
  const element = h("div", { class: "raft" }, verdict, h("div", { class: "raft-panels" },
    h("figure", null,
      caption("Cluster", onConnection ? "click a connection to cut it" : "arrows show replication"), picture),
    h("figure", null, caption("Logs", "each box is an entry and shows its term"), ruler, replicas, logLegend()),
    chart, h("figure", null, caption("Recent events", "newest first"), events)))
  const drawLogs = logComparison(), drawChart = rateChart()
  /** @type {Map<string, ReturnType<typeof replicaRow>>} */
  let rows = new Map()

  /**
   * @param {Item} state as `GET /api/warren/raft/VHOST/QUEUE` returns it
   * @param {Item} extras what only a local cluster knows: `processes`, `connections`, `clients`, `marks` and
   *   `microseconds`
   */
  function update(state, extras = {}) {
    const group = interpret(state, extras), names = group.members.map(member => member.name)
    if (names.length !== rows.size || names.some(name => !rows.has(name))) {
      rows = new Map(names.map(name => [name, rows.get(name) ?? replicaRow(name, nodeControls?.(name))]))
      fill(replicas, [...rows.values()].map(row => row.element))
      fill(picture, drawing)
      for (const [name, row] of rows) row.placeControls(controlPlace(group, name), picture)
    }
    const [mood, headline, explanation] = summary(group), logs = drawLogs(group)
    verdict.className = "verdict " + mood
    morph(verdict, [h("b", null, headline), " ", explanation])
    morph(drawing, clusterPicture(group, extras.connections ?? [], onConnection, extras.clients))
    morph(ruler, logs.ruler)
    group.members.forEach((member, place) => rows.get(member.name)?.update(group, member, logs.rows[place]))
    morph(chart, drawChart(group, extras.marks))
    morph(events, eventList(group))
  }

  return { element, update }
}
