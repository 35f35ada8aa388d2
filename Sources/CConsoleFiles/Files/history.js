// The charts of a page, from the samples that the nodes keep, over the time that the reader has chosen.

import { find, get, now } from "./api.js"
import { drawChart } from "./chart.js"
import { h, morph } from "./dom.js"
import { moment } from "./format.js"
import { livePart } from "./live.js"
import { at, button } from "./page.js"
/** @typedef {import("./api.js").Item} Item */

/**
 * @typedef {object} Plan
 * @property {string} title
 * @property {string} unit one that ends in "/s" is of counters, whose growth is shown
 * @property {string} samples what the API calls them: "lengths", "msg_rates", "node_stats" or "data_rates"
 * @property {Record<string, string>} lines the paths of figures by their names in the legend
 * @property {string[]} [rare] the names of lines that are left out while they are nothing but 0
 */

/** In seconds. The steps are those that the nodes keep for so long. */
const ranges = [
  { name: "1 min", age: 60, step: 5, tick: 20 }, { name: "10 min", age: 600, step: 5, tick: 120 },
  { name: "1 h", age: 3600, step: 60, tick: 900 }, { name: "8 h", age: 28800, step: 600, tick: 7200 },
  { name: "1 day", age: 86400, step: 600, tick: 21600 },
]

const chosenRange = () => ranges.find(range => range.name === localStorage.getItem("range")) ?? ranges[1]

/** @param {Item[]} samples newest first @param {boolean} isCounter @param {number} step in milliseconds */
function pointsOf(samples, isCounter, step) {
  const points = []
  let follows = false
  for (let place = samples.length - 1; place >= 0; place--) {
    const { sample, timestamp } = samples[place], before = samples[place + 1]
    const time = before ? timestamp - before.timestamp : Infinity
    if (time > 1.5 * step) follows = false
    if (isCounter && time > 1.5 * step) continue
    const value = isCounter ? Math.max(0, sample - before.sample) * 1000 / time : sample
    points.push({ time: timestamp, value, begins: !follows })
    follows = true
  }
  return points
}

/** @param {Item[]} marks */
function happenings(marks) {
  /** @type {Record<string, string>} */
  const kindNames = { policy: "policy changes", restart: "nodes lost or started" }
  const kinds = [...new Set(marks.map(mark => mark.kind))].sort()
  return h("details", { class: "marks" },
    h("summary", null, "Marked:", kinds.map(kind =>
      h("span", { class: "key " + kind }, kindNames[kind] ?? kind + "s"))),
    marks.slice(-50).reverse().map(mark => h("div", { class: "key " + mark.kind, key: mark.timestamp + mark.text },
      `${moment(mark.timestamp, "seconds")} ${mark.text}`)))
}

/**
 * @param {string} source the path of what has the samples @param {Plan[]} plans
 * @param {Record<string, string>} about the queue, whose own marks are shown
 */
export function charts(source, plans, about = {}) {
  async function load() {
    const range = chosenRange()
    // Some more, since a rate is the difference of two samples.
    const query = [...new Set(plans.map(plan => plan.samples))]
      .map(name => `${name}_age=${range.age + range.step}&${name}_incr=${range.step}`).join("&")
    const [subject, marks] = await Promise.all([
      find(`${source}?${query}&recorded_samples=true`),
      // Charts are of use without them.
      get("warren/marks?" + new URLSearchParams({ age: `${range.age}`, ...about })).catch(() => []),
    ])
    return { range, subject: subject ?? {}, marks: /** @type {Item[]} */ (marks), to: now() }
  }

  const part = livePart(load, ({ range, subject, marks, to }) => {
    const from = to - range.age * 1000, step = range.step * 1000
    marks = marks.filter(mark => mark.timestamp >= from)
    const all = plans.map(({ title, unit, lines, rare }) => ({
      title, unit, from, to, step, marks, tick: range.tick * 1000,
      lines: Object.entries(lines).map(([name, member]) => ({
        name, points: pointsOf(at(subject, member + "_details.samples") ?? [], unit.endsWith("/s"), step)
          .filter(point => point.time >= from),
      })).filter(line => !rare?.includes(line.name) || line.points.some(point => point.value > 0)),
    })).filter(chart => chart.lines.length)
    const isEmpty = all.every(chart => chart.lines.every(line => !line.points.length))
    return [
      h("div", { class: "charts" }, all.map(drawChart)),
      isEmpty && h("p", { class: "faint" }, "The nodes have no samples of this time: it is new, or history is off."),
      marks.length > 0 && happenings(marks),
    ]
  }, 5000)

  const choices = h("div", { class: "ranges", role: "group", "aria-label": "Time that the charts show" })
  function offer() {
    morph(choices, ranges.map(range => button(range.name, () => {
      localStorage.setItem("range", range.name)
      offer()
      part.refresh()
    }, { "aria-pressed": `${range === chosenRange()}` })))
  }
  offer()
  return [h("div", { class: "heading" }, h("h2", null, "History"), choices), part.element]
}
