// Parts of a page that are loaded again and again while they are shown.

import { credentials, statusOf } from "./api.js"
import { h, morph, stillness } from "./dom.js"
import { complaint } from "./format.js"
import { noteAnswer } from "./lost.js"
import { session } from "./session.js"
/** @typedef {import("./dom.js").Child} Child */
/** @typedef {{element: HTMLElement, refresh: () => Promise<void>, redraw: () => void}} Part */

/**
 * Those of the page that is shown.
 * @type {Set<Part>}
 */
const parts = new Set()

export const leavePage = () => parts.clear()
export const refreshPage = () => Promise.all([...parts].map(part => part.refresh()))

/**
 * `load` is asked at an interval, and `render` makes elements of what it brings. `redraw` shows the same again.
 * @template Value
 * @param {() => Promise<Value>} load @param {(value: Value) => Child} render
 * @returns {Part}
 */
export function livePart(load, render, interval = 2000) {
  const element = h("div", { "aria-busy": "true" }, h("p", { class: "faint" }, "Loading …"))
  const part = { element, refresh, redraw }
  /** @type {{value: Value} | null} */
  let last = null
  let problem = "", timer = 0, asked = 0

  function redraw() {
    morph(element, [problem && h("p", { class: "problem", key: "problem" }, problem), last && render(last.value)])
    element.removeAttribute("aria-busy")
  }

  async function refresh() {
    clearTimeout(timer)
    if (!parts.has(part)) return
    const turn = ++asked
    const outcome = await load().then(value => ({ value }), error => ({ error }))
    await stillness()
    // A later question may have been another one.
    if (turn !== asked || !parts.has(part)) return
    timer = setTimeout(refresh, document.hidden ? interval * 5 : interval)
    if (!credentials()) return location.reload()
    const status = "error" in outcome ? statusOf(outcome.error) : 200
    if ("error" in outcome) {
      if (status === undefined) console.error(outcome.error)
      // What was there last says more than that nothing comes.
      if (status && status < 500) last = null
      problem = status === 0 && last ? "" : complaint(outcome.error)
    } else {
      last = outcome
      problem = ""
    }
    const wasLost = session.lostAt
    noteAnswer(status !== 0)
    if (wasLost === session.lostAt) return redraw()
    for (const other of parts) if (other === part || !other.element.hasAttribute("aria-busy")) other.redraw()
  }

  parts.add(part)
  refresh()
  return part
}

/**
 * @template Value
 * @param {() => Promise<Value>} load @param {(value: Value) => Child} render @param {number} [interval]
 */
export const live = (load, render, interval) => livePart(load, render, interval).element

/**
 * The page of something that may end. While `load` brings null, it says so and offers nothing.
 * @template Value
 * @param {() => Promise<Value | null>} load @param {(value: Value) => Child} render its top
 * @param {() => Child} absence @param {Child[]} rest
 */
export function whileThere(load, render, absence, ...rest) {
  const body = h("div", null, rest)
  const top = live(load, value => {
    body.hidden = value == null
    return value == null ? h("p", { class: "verdict", key: "absence" }, absence()) : render(value)
  })
  return [top, body]
}

document.addEventListener("visibilitychange", () => { if (!document.hidden) refreshPage() })
