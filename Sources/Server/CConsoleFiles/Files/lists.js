// Lists of any length: filtered, sorted and in pages, all of which the address keeps.

import { parameter, setParameters } from "./address.js"
import { get, names, path, statusOf } from "./api.js"
import { h } from "./dom.js"
import { number } from "./format.js"
import { livePart } from "./live.js"
import { at, button, table } from "./page.js"
/** @typedef {import("./api.js").Item} Item */
/** @typedef {import("./page.js").Column} Column */

/**
 * @typedef {object} List
 * @property {string} label what is listed, in the plural
 * @property {string} [id] stands before its parameters in the address; a page's main list has none
 * @property {string | (() => Promise<Item[]>)} source a path of the API that makes pages itself, or all rows
 * @property {Record<string, string>} [query] further parameters for a path of the API
 * @property {Column[]} columns
 * @property {(row: Item) => unknown} key tells rows apart
 * @property {(row: Item) => unknown[]} [texts] what the filter looks at; the name, unless it is said
 * @property {string} [sort] the member to sort by at first, behind a "-" for the greatest first
 * @property {boolean} [hasHosts] whether rows are of several virtual hosts
 * @property {number} [size] rows on a page
 * @property {number} [interval]
 * @property {string} [empty] what is said when there are none
 * @property {(rows: Item[]) => import("./dom.js").Child} [below] more about the rows of a page
 */
/** @typedef {{q: string, regex: string, vhost: string, sort: string, page: string}} Wish */
/** @typedef {{items: Item[], filtered_count: number, total_count: number, page: number}} Page */

const collator = new Intl.Collator("en", { numeric: true })

/**
 * Nothing comes first.
 * @param {any} a @param {any} b
 */
function compare(a, b) {
  if (a == null || b == null) return Number(a != null) - Number(b != null)
  return typeof a === "number" ? a - b : collator.compare(a, b)
}

/** @param {Wish} wish */
const order = ({ sort }) => ({ by: sort.replace(/^-/, ""), isReversed: sort.startsWith("-") })

/** @param {Wish} wish */
const pageNumber = wish => Math.max(1, parseInt(wish.page) || 1)

/** @param {Wish} wish @returns {((text: string) => boolean) | null} null for what is no regular expression */
function matcher({ q, regex }) {
  if (!regex) return text => text.toLowerCase().includes(q.toLowerCase())
  try {
    const expression = new RegExp(q, "i")
    return text => expression.test(text)
  } catch {
    return null
  }
}

/** @param {Item[]} rows @param {List} list @param {Wish} wish @param {number} size @returns {Page} */
function pageOfRows(rows, { texts = row => [row.name] }, wish, size) {
  const matches = matcher(wish), { by, isReversed } = order(wish)
  const found = rows.filter(row => (!wish.vhost || row.vhost === wish.vhost)
    && (!wish.q || texts(row).some(text => text != null && matches?.(String(text)))))
  const sorted = found.map(row => ({ row, value: at(row, by) })).sort((a, b) => compare(a.value, b.value))
  if (isReversed) sorted.reverse()
  const page = Math.min(pageNumber(wish), Math.ceil(found.length / size) || 1)
  const items = sorted.slice((page - 1) * size, page * size).map(({ row }) => row)
  return { items, page, filtered_count: found.length, total_count: rows.length }
}

/** @param {string} source @param {List} list @param {Wish} wish @param {number} size @returns {Promise<Page>} */
async function pageOfAPI(source, list, wish, size) {
  if (!matcher(wish)) return { items: [], page: 1, filtered_count: 0, total_count: 0 }
  const { by, isReversed } = order(wish), isFirst = pageNumber(wish) === 1
  const query = new URLSearchParams({
    page: `${pageNumber(wish)}`, page_size: `${size}`, name: wish.q, use_regex: `${!!wish.regex}`, sort: by,
    sort_reverse: `${isReversed}`, ...list.query,
  })
  const page = await get(`${source}${wish.vhost && "/" + path(wish.vhost)}?${query}`).catch(error => {
    if (isFirst || statusOf(error) !== 400) throw error
  })
  // The list has shrunk, and the page is behind its end.
  return isFirst || page?.items.length ? page : pageOfAPI(source, list, { ...wish, page: "" }, size)
}

/**
 * The fields of a filter.
 * @param {List} list @param {Wish} wish @param {(change: Partial<Wish>) => void} change
 */
function filter({ label, hasHosts }, wish, change) {
  const text = h("input", {
    type: "search", value: wish.q, placeholder: "Filter", "aria-label": "Filter " + label, autocapitalize: "off",
    spellcheck: "false", oninput: () => change({ q: text.value }),
  })
  const regex = h("input", {
    type: "checkbox", checked: !!wish.regex, onchange: () => change({ regex: regex.checked ? "1" : "" }),
  })
  const host = h("select", { "aria-label": "Virtual host of " + label, onchange: () => change({ vhost: host.value }) },
    h("option", { value: "" }, "All virtual hosts"), wish.vhost && new Option(wish.vhost, wish.vhost, true, true))
  const chosen = wish.vhost
  if (hasHosts) {
    names("vhosts").then(all => all.forEach(name => name !== chosen && host.add(new Option(name, name))), () => {})
  }
  return h("div", { class: "filter", role: "search" },
    text, hasHosts && host, h("label", { class: "check" }, regex, "Regular expression"))
}

/** @param {List} list */
export function list(list) {
  const { source, label, id = "", size = id ? 20 : 50 } = list
  /** @type {Wish} */
  const wish = {
    q: parameter(id + "q"), regex: parameter(id + "regex"), vhost: parameter(id + "vhost"),
    sort: parameter(id + "sort") || (list.sort ?? "name"), page: parameter(id + "page"),
  }
  let typing = 0

  /** @param {Partial<Wish>} values @returns {void} */
  function change(values) {
    values = { page: "", ...values }
    Object.assign(wish, values)
    setParameters(Object.fromEntries(Object.entries(values).map(([name, value]) => [id + name, value])))
    if (typeof source !== "string") return part.redraw()
    clearTimeout(typing)
    typing = setTimeout(part.refresh, "q" in values ? 120 : 0)
  }

  /**
   * Numbers begin with the greatest.
   * @param {Column} column
   */
  function choose({ sort, kind }) {
    const { by, isReversed } = order(wish)
    change({ sort: ((by === sort ? !isReversed : kind === "number") ? "-" : "") + sort })
  }

  /** @param {Page} page */
  function pager({ page, items, filtered_count: found, total_count: total }) {
    const first = (page - 1) * size, last = Math.ceil(found / size)
    /** @param {string} title @param {number} to */
    const turn = (title, to) => button(title, () => change({ page: to > 1 ? `${to}` : "" }),
      { disabled: to < 1 || to > last, "aria-label": `${title} page of ${label}` })
    return h("p", { class: "pager", key: "pager" },
      h("span", { class: "faint" }, last > 1 && `${number(first + 1)}–${number(first + items.length)} of `,
        number(found), found < total ? ` matching, of ${number(total)}` : last < 2 && " in total"),
      last > 1 && [turn("Previous", page - 1), turn("Next", page + 1)])
  }

  /** @param {Page | Item[]} loaded */
  function render(loaded) {
    const page = Array.isArray(loaded) ? pageOfRows(loaded, list, wish, size) : loaded
    const isFiltered = !!(wish.q || wish.vhost)
    // A few rows beside the page's subject need no filter. One that was shown stays.
    if (isFiltered || page.total_count > 10) fields.hidden = false
    const empty = !matcher(wish) ? "Invalid regular expression." : isFiltered ? "No matches." : list.empty
    return [
      !fields.hidden && pager(page),
      table(label, list.columns, page.items, { key: list.key, sorting: { ...order(wish), choose }, empty }),
      list.below?.(page.items),
    ]
  }

  const fields = filter(list, wish, change)
  fields.hidden = !!id
  fields.onkeydown = async event => {
    if (event.key !== "Enter" || !(event.target instanceof HTMLInputElement)) return
    // It opens the first row, and sends no form that the list stands in.
    event.preventDefault()
    clearTimeout(typing)
    await part.refresh()
    part.element.querySelector("td:first-child")?.querySelector("a")?.click()
  }
  /** @type {() => Promise<Page | Item[]>} */
  const load = typeof source === "string" ? () => pageOfAPI(source, list, wish, size) : source
  const part = livePart(load, render, list.interval)
  return h("div", { class: "list" }, fields, part.element)
}
