// The timeline of a failover, with one lane for each node. Its stages differ in length by orders of magnitude, so a
// bar shows them to scale, and the lanes below it give each step the same room.

import { fill, h, morph, s } from "./dom.js"
import { moment } from "./format.js"
import { refusals, shortener } from "./raft-state.js"
/** @typedef {import("./raft-state.js").Item} Item */
/** @typedef {{name: string, start: number, length: number, steps: Item[][]}} Stage */

/** @type {Record<string, [title: string, series: number]>} */
const stageStyles = {
  detection: ["Detection", 1], election: ["Election", 3], recovery: ["Recovery", 2], afterwards: ["Afterwards", 5],
}
/**
 * The API has finer stages than the three that all views show.
 * @type {Record<string, string>}
 */
const mainStages = { pre_vote: "election", vote: "election", commit: "recovery", confirm: "recovery" }
/** @type {Record<string, [sign: string, label: string]>} */
const eventStyles = {
  last_heartbeat: ["♥", "last heartbeat"], suspected: ["!", "suspects"],
  pre_vote_requested: ["?", "asks for pre\u2011votes"], pre_vote_granted: ["✓", "grants pre\u2011vote"],
  pre_vote_refused: ["✕", "refuses"], vote_requested: ["?", "asks for votes"], vote_granted: ["✓", "votes"],
  vote_refused: ["✕", "refuses"], elected: ["★", "is elected"], first_commit: ["■", "first commit"],
  first_confirm: ["●", "first confirm"], stepped_down: ["↓", "steps down"], truncated: ["−", "drops entries"],
}

/** @param {number} microseconds */
const time = microseconds => microseconds >= 1e6 ? (microseconds / 1e6).toFixed(3) + " s"
  : (microseconds / 1000).toFixed(microseconds < 1000 ? 2 : 1) + " ms"

/** @param {Item} event */
const offsetText = ({ offset }) => (offset < 0 ? "−" : "+") + time(Math.abs(offset))

/** @param {Stage} stage */
const series = stage => "series-" + (stageStyles[stage.name]?.[1] ?? 5)

/** @param {Stage} stage */
const room = stage => Math.max(1, stage.steps.length)

/** @param {Item} timeline */
const shorten = timeline => shortener(timeline.lanes.map((/** @type {Item} */ lane) => lane.node))

/**
 * Assigns the events to stages and steps. Events of one kind on different nodes share a step, and repeats are counted.
 * @param {Item} timeline @param {Item[]} events oldest first
 */
function arrange(timeline, events) {
  let end = 0
  /** @type {Stage[]} */
  const stages = []
  for (const { name: part, microseconds } of timeline.stages) {
    const name = mainStages[part] ?? part
    if (stages[stages.length - 1]?.name !== name) stages.push({ name, length: 0, start: end, steps: [] })
    stages[stages.length - 1].length += microseconds
    end += microseconds
  }
  /** @type {Stage} */
  const afterwards = { name: "afterwards", start: end, length: 0, steps: [] }
  for (const event of events) {
    // At the boundary of two stages, a request begins the second, and any other event ends the first.
    const offset = event.offset + (event.event.endsWith("_requested") ? 0.5 : 0)
    const { steps } = stages.find(({ start, length }) => offset <= start + length) ?? afterwards
    const same = steps.flat().find(one => one.node === event.node && one.text === event.text)
    const last = steps[steps.length - 1], first = { ...event, count: 1 }
    if (same) same.count++
    else if (last?.every(one => one.event === event.event && one.node !== event.node)) last.push(first)
    else steps.push([first])
  }
  return afterwards.steps.length ? [...stages, afterwards] : stages
}

/**
 * The stages to scale, each with a band that leads to its steps.
 * @param {Stage[]} stages @param {number} total
 */
function scale(stages, total) {
  const steps = stages.reduce((sum, stage) => sum + room(stage), 0)
  let edge = 0
  return s("svg", { class: "raft-scale", viewBox: "0 0 100 40", preserveAspectRatio: "none", "aria-hidden": "true" },
    stages.map(stage => {
      const x = 100 * stage.start / (total || 1), width = 100 * stage.length / (total || 1), left = edge
      edge += 100 * room(stage) / steps
      return s("g", { class: series(stage) },
        s("path", { d: `M${x} 12h${width}V14L${edge} 40H${left}L${x} 14z` }), s("rect", { x, width, height: 12 }))
    }))
}

/** @param {Item | undefined} event */
function marker(event) {
  if (!event) return h("div", { class: "raft-spot" })
  const [sign, label] = eventStyles[event.event] ?? ["•", event.event]
  const title = `${event.node} ${event.text}${event.count > 1 ? ` (${event.count} times)` : ""}`
  return h("div", { class: "raft-spot", "data-event": event.event, title },
    h("i", null, sign),
    h("span", null, label, event.event === "suspected" && [" ", h("span", null, event.peer)],
      refusals[event.reason] && ": " + refusals[event.reason]),
    h("time", null, offsetText(event)))
}

/** @param {Stage} stage @param {Item[]} lanes */
function stageColumn(stage, lanes) {
  const element = h("div", { class: "raft-stage " + series(stage), "data-stage": stage.name },
    h("p", null, h("b", null, stageStyles[stage.name]?.[0] ?? stage.name), " ",
      h("span", null, stage.name !== "afterwards" && time(stage.length))),
    h("div", { class: "raft-steps" }, (stage.steps.length ? stage.steps : [[]]).map(step =>
      h("div", { class: "raft-step" }, lanes.map(lane => marker(step.find(event => event.node === lane.node)))))))
  element.style.setProperty("--steps", String(room(stage)))
  return element
}

/** @param {Item} timeline */
function draw(timeline) {
  /** @type {Item[]} */
  const lanes = timeline.lanes
  const { old_leader: old, new_leader: next, total_microseconds: total } = timeline, short = shorten(timeline)
  const events = lanes.flatMap(({ node, events }) => events.map((/** @type {Item} */ event) => ({
    ...event, node, peer: short(event.peer ?? ""), offset: event.microseconds - timeline.began_microseconds,
  }))).sort((a, b) => a.offset - b.offset)
  const stages = arrange(timeline, events)
  const suspicion = events.find(event => event.event === "suspected" && event.peer === short(old))
  const unrecorded = lanes.filter(lane => !lane.recorded).map(lane => short(lane.node))
  return {
    headline: [
      h("b", null, short(`${next} ${old === next ? "led again after" : `took over from ${old} in`} ${time(total)}.`)),
      " ", h("span", { class: "faint" }, timeline.reason === "handover" ? "This was a planned handover."
        : suspicion && short(`${suspicion.node} ${suspicion.text}.`))],
    diagram: h("div", { class: "raft-diagram" },
      h("span", { class: "faint" }, "To scale"), scale(stages, total),
      h("div", { class: "raft-lanes" }, lanes.map(({ node }) => h("div", { "data-lane": node, title: node },
        h("b", null, short(node)), h("span", null, node === next ? "new leader" : node === old && "old leader")))),
      h("div", { class: "raft-stages" }, stages.map(stage => stageColumn(stage, lanes)))),
    notes: [
      h("p", { class: "faint" }, "The steps are evenly spaced. Times in different lanes are uncertain by up to ",
        time(timeline.clock_uncertainty_microseconds), ", as measured by round trips between the nodes.",
        unrecorded.length > 0 && ` For ${unrecorded.join(", ")}, only what other nodes saw is known.`),
      h("details", null, h("summary", null, "All steps as text"), h("ol", null, events.map(event => h("li", null,
        h("time", null, offsetText(event)), " ", h("span", null, short(`${event.node} ${event.text}`))))))],
  }
}

/**
 * Leadership returns to a recovered node by itself. That must not replace the failure that the user is studying.
 * @param {Item[]} timelines oldest first
 */
function newest(timelines) {
  const [last, before] = timelines.slice(-2).reverse()
  const isReturn = before && before.reason !== "handover" && last.reason === "handover"
    && last.new_leader === before.old_leader
  return isReturn ? before : last
}

/** Shows the newest failover, unless the user has chosen an earlier one. */
export function failoverTimelines() {
  /** @type {Item[]} */
  let all = []
  let chosen = "", drawn = ""
  const choice = h("select", { "aria-label": "Failover", onchange() {
    chosen = choice.value === String(newest(all).term) ? "" : choice.value
    update(all)
  } })
  const headline = h("p"), notes = h("div", { class: "raft-footnotes" })
  const diagram = h("div", { class: "raft-scroll", tabindex: 0, role: "region", "aria-label": "Failover timeline" })
  const element = h("div", { class: "raft-timeline" },
    h("div", { class: "raft-choice" }, headline, choice), diagram, notes)

  /** @param {Item[]} timelines oldest first */
  function update(timelines) {
    all = timelines
    const shown = all.find(one => String(one.term) === chosen) ?? newest(all)
    const content = JSON.stringify([shown, all.map(one => [one.term, one.total_microseconds])])
    if (content === drawn) return
    drawn = content
    choice.hidden = diagram.hidden = notes.hidden = !shown
    if (!shown) return fill(headline, h("span", { class: "faint" }, "No failover has been recorded yet."))
    morph(choice, all.map(({ term, began_microseconds: began, total_microseconds: total }) =>
      h("option", { key: term, value: term }, `${moment(began / 1000, "seconds")} · term ${term} · ${time(total)}`))
      .reverse())
    choice.value = shown.term
    const parts = draw(shown)
    morph(headline, parts.headline)
    // `morph` would copy the stages' widths as style attributes, which the content security policy forbids.
    fill(diagram, parts.diagram)
    morph(notes, parts.notes)
  }

  /**
   * Shows the failover that was in progress at about this time. Returns false if there is none.
   * @param {number} microseconds
   */
  function choose(microseconds) {
    /** @param {Item} timeline */
    const distance = ({ began_microseconds: began, total_microseconds: total }) =>
      Math.max(began - microseconds, microseconds - began - total)
    const [nearest] = all.filter(one => distance(one) < 2e6).sort((a, b) => distance(a) - distance(b))
    chosen = nearest && nearest !== newest(all) ? String(nearest.term) : ""
    update(all)
    return nearest != null
  }

  update([])
  return { element, update, choose }
}
