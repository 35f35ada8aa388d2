// Where traced messages have been, and when.

import { get, put, remove } from "./api.js"
import { h, morph } from "./dom.js"
import { duration, moment, number } from "./format.js"
import { field, form } from "./forms.js"
import { list } from "./lists.js"
import { column, figure, table } from "./page.js"
import { isAdministrator } from "./session.js"
/** @typedef {import("./api.js").Item} Item */

/** @type {Record<string, (step: Item) => string>} */
const words = {
  received: step => "was read for queue " + step.queue, unrouted: () => "found no queue",
  appended: step => "became part of entry " + step.index, stored: step => "is on the disk of " + step.member,
  committed: () => "is on the disks of a majority", confirmed: () => "was confirmed to its publisher",
  refused: () => "was refused by a queue",
  delivered: step => "went to a consumer of queue " + step.queue, acknowledged: () => "was acknowledged",
  returned: () => "was given back", rejected: () => "was rejected",
  dead_lettered: step => "went from queue " + step.queue + " to its dead letter exchange",
}

/** @param {Item} message */
function trace({ name, steps, began }) {
  return h("section", { key: name },
    h("h2", null, "Message " + name),
    table("Steps of " + name, [
      figure("After", "microseconds", time => duration((time - began) / 1000)),
      { title: "The message", kind: "long", value: step => words[step.step]?.(step) ?? step.step },
      column("Node", "node"), column("Connection", "connection"),
    ], steps))
}

/** @param {Item} values */
async function traceOneIn({ every }) {
  if (Number(every) > 0) {
    await put("global-parameters/trace_every", { value: Number(every) })
    return `One message in ${every} is traced from now on.`
  }
  await remove("global-parameters/trace_every").catch(error => { if (error.status !== 404) throw error })
  return "Only messages with the header are traced."
}

export function tracesPage() {
  const silence = h("p", { class: "warn" })
  async function source() {
    const { traces, silent_nodes: silent } = await get("warren/traces")
    morph(silence, silent.length > 0 && "What these nodes saw is missing, as they do not answer: " + silent.join(", "))
    return traces.map((/** @type {Item} */ one) => ({ ...one, began: one.steps[0].microseconds }))
  }
  return [
    h("h1", null, "Traces"),
    h("p", null, "Messages with a header x-trace are followed through the cluster, and of all others one in so many."),
    isAdministrator() && form("Trace messages", "Set",
      field("One in", "every", { type: "number", min: 0, placeholder: "none" }), traceOneIn),
    silence,
    list({
      label: "Traces", source, key: one => one.name, sort: "-began", size: 10, empty: "No message was traced yet.",
      columns: [
        { ...column("Message", "name"), kind: "name" },
        column("Since", "began", time => moment(time / 1000, "milliseconds")), figure("Steps", "steps.length", number),
      ],
      below: rows => rows.map(trace),
    }),
  ]
}
