// The ways of messages from exchanges to queues: listed, drawn, made and taken away.

import { find, path, post, remove } from "./api.js"
import { h, s } from "./dom.js"
import { action, choice, field, form, hostField, named } from "./forms.js"
import { list } from "./lists.js"
import { column, exchangeLink, queueLink, settings } from "./page.js"
import { pairs } from "./pairs.js"
/** @typedef {import("./api.js").Item} Item */

/** @param {Item} binding */
const ends = ({ vhost, source, destination_type: type, destination }) =>
  `bindings/${path(vhost, "e", source, type[0], destination)}`

/** @param {Item} binding */
const own = binding => ends(binding) + "/" + path(binding.properties_key)

/**
 * Exchanges stand left of what they are bound to.
 * @param {Item[]} bindings
 */
function drawing(bindings) {
  const edges = bindings.map(one => ({
    from: JSON.stringify([one.vhost, "exchange", one.source]), key: one.routing_key,
    to: JSON.stringify([one.vhost, one.destination_type, one.destination]),
  }))
  const columns = new Map(edges.flatMap(edge => [edge.from, edge.to]).map(one => [one, 0]))
  // One step for each exchange on the way; circles end after some.
  for (let step = 0; step < 8; step++) {
    for (const { from, to } of edges) {
      columns.set(to, Math.min(8, Math.max(columns.get(to) ?? 0, (columns.get(from) ?? 0) + 1)))
    }
  }
  const used = [...new Set(columns.values())].sort(), filled = used.map(() => 0), places = new Map()
  for (const [one, depth] of columns) {
    const place = used.indexOf(depth)
    places.set(one, { x: 10 + place * 260, y: 10 + filled[place]++ * 34 })
  }
  const size = { width: used.length * 260 - 50, height: Math.max(...filled) * 34 + 10 }
  return h("details", null, h("summary", null, "Show as a diagram"), h("figure", null,
    h("div", { class: "scroll", tabindex: 0, role: "region", "aria-label": "Diagram of the bindings" },
      s("svg", { ...size, role: "img", "aria-label": "The bindings of the table above" },
        edges.map(({ from, to, key }) => {
          const a = places.get(from), b = places.get(to), [x, y, z, w] = [a.x + 190, a.y + 12, b.x, b.y + 12]
          return s("path", { class: "edge", d: `M${x} ${y} C${x + 35} ${y}, ${z - 35} ${w}, ${z} ${w}` },
            s("title", null, key))
        }),
        [...places].map(([one, { x, y }]) => {
          const [, type, name] = JSON.parse(one)
          return [
            s("rect", { class: "box", x, y, width: 190, height: 24, rx: type === "exchange" ? 12 : 2 }),
            s("text", { x: x + 10, y: y + 16 }, name.length > 26 ? name.slice(0, 25) + "…" : name,
              s("title", null, `${type} ${name}`)),
          ]
        }))),
    h("figcaption", null, "Exchanges have rounded corners and queues have square ones.")))
}

/**
 * Without those that the default exchange has by itself.
 * @param {string[]} sources paths of the API
 */
export const bindingList = (sources, hasHosts = false) => list({
  label: "Bindings", id: "bindings.", sort: "source", key: own, hasHosts, interval: 10000,
  async source() {
    const all = (await Promise.all(sources.map(find))).flat().filter(one => one?.source)
    // An exchange that is bound to itself is at both ends.
    return [...new Map(all.map(one => [own(one), one])).values()]
  },
  texts: one => [one.source, one.destination, one.routing_key],
  columns: [
    { title: "From", kind: "name", sort: "source", value: one => exchangeLink({ vhost: one.vhost, name: one.source }) },
    { title: "To", kind: "name", sort: "destination", value: ({ vhost, destination: name, destination_type: type }) =>
      type === "queue" ? queueLink({ vhost, name }) : ["exchange ", exchangeLink({ vhost, name })] },
    { ...column("Routing key", "routing_key"), kind: "name" },
    { title: "Arguments", kind: "long", value: one => settings(one.arguments) },
    ...hasHosts ? [column("Virtual host", "vhost")] : [],
    { title: "", value: one => action("Unbind", () => remove(own(one)), "The binding was removed.", {
      question: `Unbind ${one.destination} from ${one.source}?`, label: `Unbind ${one.destination} from ${one.source}`,
    }) },
  ],
  below: rows => rows.length > 0 && drawing(rows),
})

/** @param {{vhost?: string, exchange?: string, queue?: string}} given the end that the page is about */
export const bindingForm = ({ vhost, exchange, queue }) => form("New binding", "Bind", [
  !exchange && named("From exchange", "source", vhost ? "exchanges/" + path(vhost) : "exchanges"),
  field("Routing key", "key"),
  !queue && [choice("To", "kind", ["queue", "exchange"]), field("Name", "destination", { required: true })],
  !vhost && hostField(),
  pairs("Arguments", "arguments", {
    "x-match": ["Whether all or any of the other arguments must match the message's headers",
      ["all", "any", "all-with-x", "any-with-x"]],
  }),
], async values => {
  const source = exchange ?? values.source, destination = queue ?? values.destination
  await post(ends({ vhost: vhost ?? values.vhost, source, destination_type: values.kind ?? "queue", destination }),
    { routing_key: values.key, arguments: values.arguments })
  return `${destination} is now bound to ${source}.`
})
