// The events of all nodes, gathered for as long as the tab is open.

import { get } from "./api.js"
/** @typedef {import("./api.js").Item} Item */

const kept = 50000

/**
 * The number of the last event that is known, by node.
 * @type {Map<string, number>}
 */
const after = new Map()
/** @type {Item[]} */
let events = []
/** @type {Promise<Item[]> | null} */
let asking = null

/**
 * A new queue elects its first leader in term 1: no news for anybody.
 * @param {Item} event
 */
const isBirth = event => event.group && event.term === 1 && ["campaigned", "elected", "committed"].includes(event.event)

async function ask() {
  const known = [...after].map(([node, sequence]) => encodeURIComponent(node) + ":" + sequence).join(",")
  for (const journal of await get("warren/timeline?after=" + known)) {
    // A node that has started again counts anew.
    if (journal.next_sequence <= (after.get(journal.node) ?? 0)) { after.set(journal.node, 0); continue }
    after.set(journal.node, journal.next_sequence - 1)
    const news = /** @type {Item[]} */ (journal.events).filter(event => !isBirth(event))
    if (!news.length) continue
    events = events.concat(news.map(event => ({ ...event, observer: journal.node })))
      .sort((a, b) => a.microseconds - b.microseconds).slice(-kept)
  }
  return events
}

/** All events so far, oldest first, each with the `observer` that had it. Only the new ones are asked for. */
export const timeline = () => asking ??= ask().finally(() => { asking = null })

/** @param {Item} event */
export const eventKey = event => [event.observer, event.sequence, event.microseconds]

/**
 * What an event's group is.
 * @param {Item} event
 */
export const groupName = ({ queue, group }) =>
  queue ?? (group === 0 ? "the cluster metadata" : `a deleted queue (group ${group})`)
