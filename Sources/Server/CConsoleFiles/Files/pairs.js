// The part of a form for arguments, headers or a policy's settings: names with values, the known ones a click away.

import { h } from "./dom.js"
import { button } from "./page.js"
/** @typedef {import("./api.js").Item} Item */

/**
 * Names with what they mean and take: a kind of value, or one of some words.
 * @typedef {Record<string, [help: string, takes: string | string[]]>} Known
 */
/**
 * @typedef {object} Pairs
 * @property {() => Item} read throws for a value that is not of its kind
 * @property {(present: Item) => void} show puts what there is beside what the user has written
 * @property {() => void} clear
 */

const kinds = ["text", "number", "boolean", "JSON"]

/** @type {WeakMap<Element, Pairs>} */
const all = new WeakMap()
let count = 0

/** @param {Element} element */
export const pairsOf = element => all.get(element)

/** @param {unknown} value */
const kindOf = value => typeof value === "string" ? "text" : kinds.includes(typeof value) ? typeof value : "JSON"

/** @param {string} name @param {string} text @param {string} kind */
function valueOf(name, text, kind) {
  if (kind === "text") return text
  let value
  try { value = JSON.parse(text) } catch { /* said below */ }
  if (value === undefined || (kind !== "JSON" && typeof value !== kind)) {
    throw new Error(`${name} must be ${{ number: "a number", boolean: "true or false" }[kind] ?? kind}.`)
  }
  if (Number.isInteger(value) && !Number.isSafeInteger(value)) throw new Error(`${name} is too large for a browser.`)
  return value
}

/** @param {Known} known @param {string} first its name at first @param {unknown} [present] its value */
function makeRow(known, first, present) {
  const offers = h("datalist", { id: "values-" + ++count })
  const plain = { autocomplete: "off", autocapitalize: "off" }
  const name = h("input", { "aria-label": "Name", placeholder: "name", value: first, oninput: explain, ...plain })
  const value = h("input", { "aria-label": "Value", placeholder: "value", list: offers.id, ...plain })
  const kind = h("select", { "aria-label": "Value type" }, kinds.map(one => new Option(one)))
  const help = h("span", { class: "faint" })

  function explain() {
    const [words, takes] = Object.keys(known).includes(name.value) ? known[name.value] : []
    help.textContent = words ?? ""
    if (takes) kind.value = Array.isArray(takes) ? "text" : takes
    const choices = Array.isArray(takes) ? takes : takes === "boolean" ? ["true", "false"] : []
    offers.replaceChildren(...choices.map(word => new Option("", word)))
  }

  explain()
  if (present !== undefined) {
    kind.value = kindOf(present)
    value.value = typeof present === "string" ? present : JSON.stringify(present)
  }
  const remove = h("button", { type: "button", "aria-label": "Remove this entry" }, "×")
  return { name, value, kind, remove, element: h("div", { class: "pair" }, name, value, kind, remove, help, offers) }
}

/** @param {string} title @param {string} name under which the form's values have the object @param {Known} known */
export function pairs(title, name, known = {}) {
  /** @type {Set<ReturnType<typeof makeRow>>} */
  const rows = new Set()
  /** The names that the user has changed or taken away: what there is does not come back for them. */
  const touched = new Set()
  /**
   * The rows that show what there is, by name.
   * @type {Map<string, ReturnType<typeof makeRow>>}
   */
  const shown = new Map()
  const other = button(Object.keys(known).length ? "other" : "add", () => add("").name.focus(),
    { "aria-label": "Add to " + title })
  const element = h("fieldset", { name }, h("legend", null, title), h("p", { class: "chips" },
    Object.entries(known).map(([key, [help]]) => button(key, () => choose(key), { title: help })), other))

  /** @param {string} key */
  function choose(key) {
    const row = [...rows].find(one => one.name.value === key) ?? add(key)
    row.value.focus()
  }

  /** @param {ReturnType<typeof makeRow>} row */
  function drop(row) {
    rows.delete(row)
    row.element.remove()
  }

  /** @param {string} key @param {unknown} [present] */
  function add(key, present) {
    const row = makeRow(known, key, present)
    const touch = () => { if (shown.get(key) === row) shown.delete(key); touched.add(key) }
    row.element.oninput = touch
    row.remove.onclick = () => { touch(); drop(row); other.focus() }
    rows.add(row)
    element.append(row.element)
    return row
  }

  all.set(element, {
    read() {
      const filled = [...rows].filter(row => row.name.value || row.value.value)
      const keys = filled.map(row => row.name.value)
      if (keys.includes("")) throw new Error(`${title}: a value has no name.`)
      const twice = keys.find((key, place) => keys.indexOf(key) !== place)
      if (twice) throw new Error(`${title}: ${twice} appears twice.`)
      return Object.fromEntries(filled.map((row, place) =>
        [keys[place], valueOf(keys[place], row.value.value, row.kind.value)]))
    },
    show(present) {
      const focused = [...shown].find(([, row]) => row.element.contains(document.activeElement))?.[0]
      shown.forEach(drop)
      shown.clear()
      for (const [key, value] of Object.entries(present)) {
        if (!touched.has(key) && ![...rows].some(row => row.name.value === key)) shown.set(key, add(key, value))
      }
      if (focused) shown.get(focused)?.value.focus()
    },
    clear() {
      rows.forEach(drop)
      shown.clear()
      touched.clear()
    },
  })
  return element
}
