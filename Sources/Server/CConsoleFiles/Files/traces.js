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
  received: step => "was received for queue " + step.queue, unrouted: () => "was not routed to any queue",
  appended: step => "was appended to log entry " + step.index, stored: step => "was written to disk on " + step.member,
  committed: () => "was committed by a majority", confirmed: () => "was confirmed to its publisher",
  refused: () => "was rejected by a queue",
  delivered: step => "was delivered from queue " + step.queue, acknowledged: () => "was acknowledged",
  returned: () => "was requeued", rejected: () => "was rejected by a consumer",
  dead_lettered: step => "was dead-lettered from queue " + step.queue,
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
    return `One message in ${every} is now traced.`
  }
  await remove("global-parameters/trace_every").catch(error => { if (error.status !== 404) throw error })
  return "Only messages with the x-trace header are traced."
}

export function tracesPage() {
  const silence = h("p", { class: "warn" })
  async function source() {
    const { traces, silent_nodes: silent } = await get("warren/traces")
    morph(silence, silent.length > 0 && "Steps are missing from nodes that did not respond: " + silent.join(", "))
    return traces.map((/** @type {Item} */ one) => ({ ...one, began: one.steps[0].microseconds }))
  }
  return [
    h("h1", null, "Traces"),
    h("p", null, "Messages with an x-trace header are traced through the cluster. Others can be sampled."),
    isAdministrator() && form("Trace messages", "Set",
      field("Sample one message in", "every", { type: "number", min: 0, placeholder: "none" }), traceOneIn),
    silence,
    list({
      label: "Traces", source, key: one => one.name, sort: "-began", size: 10,
      empty: "No messages have been traced yet.",
      columns: [
        { ...column("Message", "name"), kind: "name" },
        column("Started", "began", time => moment(time / 1000, "milliseconds")),
        figure("Steps", "steps.length", number),
      ],
      below: rows => rows.map(trace),
    }),
  ]
}
