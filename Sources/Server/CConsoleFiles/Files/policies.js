// Policies: those of a virtual host's users, and the operators', which limit them.

import { find, get, path, put, remove } from "./api.js"
import { h } from "./dom.js"
import { action, choice, edit, editor, field, hostField, jump } from "./forms.js"
import { list } from "./lists.js"
import { column, figure, settings } from "./page.js"
import { pairs } from "./pairs.js"
import { isAdministrator, isPolicymaker } from "./session.js"
import { operatorSettings, policySettings } from "./settings.js"

/** @param {string} title @param {string} source @param {import("./pairs.js").Known} known */
const policyForm = (title, source, known) => editor(title, "Save " + title.toLowerCase(), ["name", "vhost"], [
  field("Name", "name", { required: true }), hostField(),
  field("Pattern", "pattern", { placeholder: "^orders\\.", required: true }),
  choice("Applies to", "scope", ["all", "queues", "quorum_queues", "classic_queues", "streams", "exchanges"]),
  field("Priority", "priority", { type: "number", value: 0 }), pairs("Settings", "definition", known),
], async ({ name, vhost }) => {
  const policy = await find(`${source}/${path(vhost, name)}`)
  return policy && { ...policy, scope: policy["apply-to"] }
}, async ({ name, vhost, pattern, scope, priority, definition }) => {
  if (!Object.keys(definition).length) throw new Error("A policy needs at least one setting.")
  await put(`${source}/${path(vhost, name)}`, { pattern, "apply-to": scope, priority: Number(priority), definition })
  return `Policy ${name} was saved. If several policies match, only the one with the highest priority applies.`
})

/**
 * @param {string} label @param {string} id @param {string} source @param {string} noun
 * @param {HTMLFormElement | false} form for those who may change them
 */
const policyList = (label, id, source, noun, form) => list({
  label, id, source: () => get(source), key: one => [one.vhost, one.name], hasHosts: true, interval: 5000, size: 20,
  texts: one => [one.name, one.pattern, ...Object.keys(one.definition)],
  columns: [
    { ...column("Name", "name"), kind: "name" },
    { title: "Settings", kind: "long", value: one => settings(one.definition) },
    column("Pattern", "pattern", text => h("code", null, text)), column("Applies to", "apply-to"),
    figure("Priority", "priority"), column("Virtual host", "vhost"),
    { title: "", value: ({ name, vhost }) => form && [
      edit(`${noun} ${name}`, form, { name, vhost }), " ",
      action("Delete", () => remove(`${source}/${path(vhost, name)}`), "The policy was deleted.",
        { question: `Delete ${noun} ${name}?`, label: `Delete ${noun} ${name}` }),
    ] },
  ],
})

export function policiesPage() {
  const form = isPolicymaker() && policyForm("Policy", "policies", policySettings)
  const limits = isAdministrator() && policyForm("Operator policy", "operator-policies", operatorSettings)
  return [
    h("div", { class: "heading" }, h("h1", null, "Policies"), form && jump("New policy", form)),
    policyList("Policies", "", "policies", "policy", form), form,
    h("h2", null, "Operator policies"),
    policyList("Operator policies", "operator.", "operator-policies", "operator policy", limits),
    limits && h("details", null, h("summary", null, "New operator policy"), limits),
  ]
}
