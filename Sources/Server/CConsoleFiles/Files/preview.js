// What a document of definitions would change, found by holding it against the cluster's own.

/** @typedef {import("./api.js").Item} Item */
/**
 * @typedef {object} Effect
 * @property {"new" | "changed" | "stays" | "same"} outcome "stays" is for what differs and is not changed by an import
 * @property {string} noun @property {string} name @property {string} vhost @property {string} details
 */
/**
 * @typedef {object} Section
 * @property {string} noun
 * @property {string[]} keys the members that tell items apart
 * @property {(item: Item) => Item} state what is compared; undefined is what an import leaves as it is
 * @property {(item: Item) => string} [name]
 * @property {boolean} [isFixed] one that exists stays as it is
 * @property {boolean} [isOfCluster] left out by an import into one virtual host
 */

/**
 * The same text for equal values, whatever the order of their members.
 * @param {any} value @returns {string}
 */
const canonical = value => JSON.stringify(value, (_, part) => part?.constructor === Object
  ? Object.fromEntries(Object.entries(part).sort(([a], [b]) => a < b ? -1 : 1)) : part)

/** @param {string | string[] | undefined} tags */
const tagList = tags => (typeof tags === "string" ? tags.split(",") : [...tags ?? []])
  .map(tag => String(tag).trim()).filter(Boolean).sort()

/** @param {Item | undefined} limits */
const limitsOf = limits => Object.keys(limits ?? {}).length ? limits : undefined

/** @type {Record<string, Section>} */
const sections = {
  users: { noun: "user", keys: ["name"], isOfCluster: true, state: one =>
    ({ tags: tagList(one.tags), password: one.password ?? one.password_hash ?? "", limits: limitsOf(one.limits) }) },
  vhosts: { noun: "virtual host", keys: ["name"], isOfCluster: true, state: one => ({
    description: one.description ?? one.metadata?.description, limits: limitsOf(one.limits),
    default_queue_type: one.default_queue_type ?? one.metadata?.default_queue_type }) },
  permissions: { noun: "permissions", keys: ["vhost", "user"], isOfCluster: true, name: one => one.user,
    state: ({ configure, write, read }) => ({ configure, write, read }) },
  topic_permissions: { noun: "topic permissions", keys: ["vhost", "user", "exchange"], isOfCluster: true,
    name: one => `${one.user} on ${one.exchange}`, state: ({ write, read }) => ({ write, read }) },
  global_parameters: { noun: "global parameter", keys: ["name"], isOfCluster: true, state: ({ value }) => ({ value }) },
  parameters: { noun: "parameter", keys: ["vhost", "component", "name"], name: one => `${one.component} ${one.name}`,
    state: ({ value }) => ({ value }) },
  policies: { noun: "policy", keys: ["vhost", "name"], state: one => ({
    pattern: one.pattern, "apply-to": one["apply-to"] ?? "all", priority: Number(one.priority ?? 0),
    definition: one.definition }) },
  exchanges: { noun: "exchange", keys: ["vhost", "name"], isFixed: true,
    state: ({ type, durable, auto_delete, internal, ...one }) =>
      ({ type, durable, auto_delete, internal, arguments: one.arguments ?? {} }) },
  queues: { noun: "queue", keys: ["vhost", "name"], isFixed: true, state: ({ durable, auto_delete, ...one }) => {
    const { "x-queue-type": type = one.type, ...others } = one.arguments ?? {}
    return { type, durable, auto_delete, arguments: others }
  } },
  bindings: { noun: "binding", keys: ["vhost", "source", "destination_type", "destination", "routing_key", "arguments"],
    name: one => `${one.source} to ${one.destination}` + (one.routing_key ? ` with key ${one.routing_key}` : ""),
    state: () => ({}) },
}

/** @param {Section} section @param {Item} item */
const identity = ({ keys }, item) =>
  canonical(keys.map(key => key === "arguments" ? { ...item[key] } : String(item[key] ?? "")))

/** @param {Item} present @param {Item} wanted */
const differences = (present, wanted) => Object.keys(wanted)
  .filter(name => wanted[name] !== undefined && canonical(wanted[name]) !== canonical(present[name]))
  // Parameters may hold passwords, too.
  .map(name => name === "password" || name === "value" ? "different " + name
    : `${name}: ${canonical(present[name]) ?? "none"} → ${canonical(wanted[name])}`)

/**
 * @param {Item} document @param {Item} cluster its export
 * @param {string} into the virtual host that takes the place of the items' own, if any
 * @returns {Effect[]}
 */
export const effects = (document, cluster, into) => Object.entries(sections).flatMap(([title, section]) => {
  if (!Array.isArray(document[title]) || (into && section.isOfCluster)) return []
  const present = new Map(/** @type {Item[]} */ (cluster[title] ?? []).map(item => [identity(section, item), item]))
  return /** @type {Item[]} */ (document[title]).map(given => {
    /** @type {Item} */
    const item = into ? { ...given, vhost: into } : { ...given }
    const there = present.get(identity(section, item))
    const details = there ? differences(section.state(there), section.state(item)) : []
    // Every virtual host has these, and no export.
    const isBuiltIn = title === "exchanges" && /^(amq\.|$)/.test(item.name)
    return {
      outcome: !there && !isBuiltIn ? "new" : !details.length ? "same" : section.isFixed ? "stays" : "changed",
      noun: section.noun, name: String(section.name?.(item) ?? item.name), vhost: item.vhost ?? "",
      details: details.join("; "),
    }
  })
})

/**
 * The text of a file in UTF-8, or in UTF-16 with a byte order mark.
 * @param {File} file @returns {Promise<string>}
 */
export async function readText(file) {
  const reader = new FileReader()
  await new Promise(resolve => {
    reader.onloadend = resolve
    reader.readAsText(file)
  })
  if (reader.error) throw reader.error
  const text = String(reader.result)
  // The reader replaces what it cannot decode, but a file in UTF-8 may also have that character.
  try {
    if (text.includes("\uFFFD")) new TextDecoder("utf-8", { fatal: true }).decode(await file.arrayBuffer())
  } catch { throw new Error("The file is neither UTF-8 nor UTF-16.") }
  return text
}
