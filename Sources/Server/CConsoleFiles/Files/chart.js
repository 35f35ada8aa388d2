// One chart: lines over time with their axes, what happened meanwhile, and the values under the pointer.

import { h, morph, s } from "./dom.js"
import { bytes, clock, moment, number, rate } from "./format.js"
/** @typedef {import("./api.js").Item} Item */

/**
 * No line leads to one that `begins`.
 * @typedef {{time: number, value: number, begins: boolean}} Point
 */
/**
 * @typedef {object} Chart
 * @property {string} title
 * @property {string} unit such as "messages/s" or "bytes"
 * @property {{name: string, points: Point[]}[]} lines oldest first
 * @property {number} from milliseconds since 1970
 * @property {number} to
 * @property {number} step between two points
 * @property {number} tick between two times on the axis
 * @property {Item[]} marks
 */

const height = 140

/**
 * Where the pointer is in the chart of a title, from 0 to 1.
 * @type {Map<string, number>}
 */
const pointers = new Map()
addEventListener("hashchange", () => pointers.clear())

/** @param {string} unit @returns {(value: number) => string} */
function writer(unit) {
  if (unit.startsWith("bytes")) return value => bytes(value) + unit.slice("bytes".length)
  if (unit === "ms") return value => value.toFixed(value < 1 ? 2 : value < 100 ? 1 : 0) + " ms"
  return unit.endsWith("/s") ? rate : number
}

/**
 * Round values from 0 to at least the greatest.
 * @param {Chart} chart
 */
function levels({ lines, unit }) {
  const most = Math.max(1, ...lines.flatMap(line => line.points.map(point => point.value)))
  const base = unit.startsWith("bytes") ? 1024 ** Math.floor(Math.log2(most) / 10) : 1
  const power = base * 10 ** Math.floor(Math.log10(most / base / 4))
  const fitting = [1, 2, 5, 10].map(factor => factor * power).find(one => one * 4 >= most) ?? most
  const step = unit === "messages/s" || unit === "ms" ? fitting : Math.max(1, fitting)
  return Array.from({ length: Math.ceil(most / step) + 1 }, (_, index) => index * step)
}

/** @param {number} value @param {string} unit */
const levelText = (value, unit) => unit.startsWith("bytes") ? bytes(value).replace(".0", "")
  : value.toLocaleString("en", { notation: value < 1e5 ? "standard" : "compact" })

/**
 * Round times of the reader's day.
 * @param {Chart} chart
 */
function ticks({ from, to, tick }) {
  const zone = new Date(to).getTimezoneOffset() * 60000
  const times = []
  for (let time = Math.ceil((from - zone) / tick) * tick + zone; time <= to; time += tick) times.push(time)
  return times
}

/**
 * Combines marks that would be drawn close together. `kind` is that of the most serious mark in a group.
 * @param {Chart} chart
 */
function markGroups({ marks, from, to }) {
  /** @type {Item[][]} */
  const groups = []
  for (const mark of marks) {
    const last = groups[groups.length - 1]
    if (last && mark.timestamp - last[0].timestamp <= (to - from) / 14) last.push(mark); else groups.push([mark])
  }
  return groups.map(members => ({
    members, first: members[0].timestamp, last: members[members.length - 1].timestamp,
    kind: ["alarm", "restart", "election"].find(kind => members.some(mark => mark.kind === kind)) ?? members[0].kind,
  }))
}

/**
 * What there was at the pointer.
 * @param {Chart} chart @param {number} share
 */
function reading(chart, share) {
  const { lines, from, to, step } = chart, reach = (to - from) / 50
  const pointed = from + share * (to - from)
  const near = lines.flatMap(line => line.points).filter(point => Math.abs(point.time - pointed) < 0.9 * step)
    .sort((a, b) => Math.abs(a.time - pointed) - Math.abs(b.time - pointed))
  const time = near[0]?.time ?? pointed
  return {
    time, values: lines.map(line => line.points.find(point => point.time === time)?.value),
    marks: markGroups(chart).filter(({ first, last }) => pointed >= first - reach && pointed <= last + reach)
      .flatMap(group => group.members),
  }
}

/** @param {Chart} chart */
function plot(chart) {
  const { from, to, lines, unit } = chart
  const heights = levels(chart), top = heights[heights.length - 1]
  /**
   * In per cent.
   * @param {number} time
   */
  const x = time => (100 * (time - from) / (to - from)).toFixed(2)
  /** @param {number} value */
  const y = value => (height * (1 - value / top)).toFixed(1)
  /** @param {number} time @param {string} kind */
  const upright = (time, kind) => s("line", { x1: x(time) + "%", x2: x(time) + "%", y1: 0, y2: height, class: kind })
  const share = pointers.get(chart.title)
  return s("svg", { height, "aria-hidden": "true" },
    s("g", { class: "levels" }, heights.map(value => [
      s("line", { x1: 0, x2: "100%", y1: y(value), y2: y(value), class: "grid" }),
      s("text", { x: -6, y: y(value), dy: 4, "text-anchor": "end" }, levelText(value, unit))])),
    s("g", { class: "times" }, ticks(chart).map(time => [
      upright(time, "grid"),
      s("text", { x: x(time) + "%", y: height + 16, "text-anchor": "middle" },
        clock(time, chart.tick < 60000 ? "seconds" : "minutes"))])),
    s("g", null, markGroups(chart).map(({ members, first, kind }) => s("g", { class: "happening " + kind },
      s("line", { x1: x(first) + "%", x2: x(first) + "%", y1: -4, y2: 6 }),
      s("circle", { cx: x(first) + "%", cy: -12, r: members.length > 1 ? 9 : 4 }),
      members.length > 1 && s("text", { x: x(first) + "%", y: -8, "text-anchor": "middle" },
        members.length > 99 ? "…" : members.length)))),
    s("svg", { viewBox: `0 0 100 ${height}`, height, preserveAspectRatio: "none" }, lines.map((line, index) =>
      s("path", {
        class: `line series-${index}`,
        d: line.points.map(({ time, value, begins }, place) =>
          begins || !place ? `M${x(time)} ${y(value)}h0` : `L${x(time)} ${y(value)}`).join(""),
      })).reverse(), lines.map((line, index) => s("path", {
      class: `line dots series-${index}`,
      d: line.points.filter(({ begins }, place) => (begins || !place) && (line.points[place + 1]?.begins ?? true))
        .map(({ time, value }) => `M${x(time)} ${y(value)}h0`).join(""),
    }))),
    s("g", null, share != null && upright(reading(chart, share).time, "pointer")))
}

/** @param {Chart} chart */
function tip(chart) {
  const share = pointers.get(chart.title)
  if (share == null) return null
  const { time, values, marks } = reading(chart, share)
  return h("div", { class: "tip " + (share < 0.5 ? "right" : "left"), role: "status" },
    h("b", null, moment(time, chart.step < 60000 ? "seconds" : "minutes")),
    chart.lines.map(({ name }, index) => {
      const value = values[index]
      return h("div", { class: `key series-${index}` }, `${name} ${value == null ? "–" : writer(chart.unit)(value)}`)
    }),
    marks.slice(-3).map(mark => h("div", { class: "key " + mark.kind }, mark.text)),
    marks.length > 3 && h("div", { class: "faint" }, `and ${marks.length - 3} earlier`))
}

/** @param {Chart} chart @returns {HTMLElement} */
export function drawChart(chart) {
  const { title, unit, lines } = chart

  /** @param {Event} event @param {number | null} share */
  function point(event, share) {
    if (share == null) pointers.delete(title); else pointers.set(title, Math.min(1, Math.max(0, share)))
    const figure = /** @type {Element} */ (event.currentTarget).closest("figure")
    if (figure) morph(figure, [...drawChart(chart).childNodes])
  }

  /** @param {PointerEvent} event */
  function follow(event) {
    const box = /** @type {Element} */ (event.currentTarget).getBoundingClientRect()
    point(event, (event.clientX - box.left) / box.width)
  }

  /** @param {KeyboardEvent} event */
  function onkeydown(event) {
    const direction = { ArrowLeft: -1, ArrowRight: 1 }[event.key]
    if (event.key === "Escape") point(event, null)
    if (!direction || event.altKey || event.metaKey) return
    event.preventDefault()
    const share = pointers.get(title)
    const newest = Math.max(chart.from, ...lines.map(line => line.points[line.points.length - 1]?.time ?? 0))
    const time = share == null ? newest : reading(chart, share).time + direction * chart.step
    point(event, (time - chart.from) / (chart.to - chart.from))
  }

  return h("figure", { class: "chart", key: title },
    h("figcaption", null, h("b", null, title), " ", unit),
    h("div", {
      class: "plot", tabindex: 0, role: "group", "aria-label": `${title} over time; use the arrow keys to read values`,
      onpointermove: follow, onpointerdown: follow, onkeydown,
      onblur: (/** @type {Event} */ event) => point(event, null),
      // A finger leaves when it is lifted, and only then is the chart seen.
      onpointerleave: (/** @type {PointerEvent} */ event) => { if (event.pointerType !== "touch") point(event, null) },
    }, plot(chart), tip(chart)),
    h("p", { class: "legend" }, lines.map(({ name, points }, index) => {
      const last = points[points.length - 1]
      const isRecent = last && chart.to - last.time < 2 * chart.step + 10000
      return h("span", { class: `key series-${index}` }, name, " ", h("b", null, isRecent && writer(unit)(last.value)))
    })))
}
