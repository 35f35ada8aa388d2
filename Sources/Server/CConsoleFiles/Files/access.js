// Users, their permissions, and virtual hosts.

import { find, get, path, put, remove } from "./api.js"
import { h } from "./dom.js"
import { number } from "./format.js"
import { action, check, edit, editor, field, hostField, named, prefill } from "./forms.js"
import { list } from "./lists.js"
import { column, figure } from "./page.js"
import { isAdministrator } from "./session.js"

/** Tags that mean something here; applications may have others of their own. */
const tags = ["administrator", "monitoring", "policymaker", "management"]

/**
 * @param {string} what @param {HTMLFormElement} form @param {Record<string, string>} keys
 * @param {string} own its path @param {string} done
 */
const changes = (what, form, keys, own, done) => [
  edit(what, form, keys), " ",
  action("Delete", () => remove(own), done, { question: `Delete ${what}?`, label: "Delete " + what }),
]

/** @param {HTMLFormElement} rights gets the name of a new user, who is of no use without any */
const userForm = rights => editor("User", "Save user", ["name"], [
  field("Name", "name", { required: true }),
  field("Password", "password", { type: "password", autocomplete: "new-password", placeholder: "unchanged" }),
  tags.map(tag => check(tag, tag)),
], async ({ name }) => {
  const user = await find("users/" + path(name))
  return user && Object.fromEntries(tags.map(tag => [tag, user.tags.includes(tag)]))
}, async values => {
  const { name, password } = values, user = await find("users/" + path(name))
  if (!user && !password) throw new Error("A new user needs a password.")
  const others = (user?.tags ?? []).filter((/** @type {string} */ tag) => !tags.includes(tag))
  const secret = password ? { password }
    : { password_hash: user.password_hash, hashing_algorithm: user.hashing_algorithm }
  await put("users/" + path(name), { ...secret, tags: [...tags.filter(tag => values[tag]), ...others] })
  if (!user) prefill(rights, { user: name })
  return `User ${name} is there.`
})

const rightsForm = () => editor("Permissions", "Save permissions", ["user", "vhost"], [
  named("User", "user", "users"), hostField(), field("Configure", "configure", { value: ".*" }),
  field("Write", "write", { value: ".*" }), field("Read", "read", { value: ".*" }),
], ({ user, vhost }) => find("permissions/" + path(vhost, user)), async ({ user, vhost, ...rights }) => {
  await put("permissions/" + path(vhost, user), rights)
  return `The permissions of ${user} in ${vhost} were saved.`
})

function people() {
  const rights = rightsForm(), user = userForm(rights)
  /** @param {string} text */
  const expression = text => h("code", null, text)
  return [
    h("h2", null, "Users"),
    list({
      label: "Users", id: "users.", source: () => get("users"), key: one => one.name, interval: 5000,
      texts: one => [one.name, ...one.tags],
      columns: [
        { ...column("User", "name"), kind: "name" }, { ...column("Tags", "tags", all => all.join(", ")), kind: "name" },
        { title: "Password", value: one => one.password_hash ? "yes" : "none" },
        { title: "", value: ({ name }) =>
          changes("user " + name, user, { name }, "users/" + path(name), "The user was deleted.") },
      ],
    }), user,
    h("h2", null, "Permissions"),
    h("p", { class: "faint" }, "Each regular expression matches the queue and exchange names that the user may use."),
    list({
      label: "Permissions", id: "permissions.", source: () => get("permissions"), sort: "user", hasHosts: true,
      key: one => [one.user, one.vhost], texts: one => [one.user], interval: 5000,
      columns: [
        { ...column("User", "user"), kind: "name" }, column("Virtual host", "vhost"),
        column("Configure", "configure", expression), column("Write", "write", expression),
        column("Read", "read", expression),
        { title: "", value: ({ user, vhost }) => changes(`permissions of ${user} in ${vhost}`, rights, { user, vhost },
          "permissions/" + path(vhost, user), "The permissions were revoked.") },
      ],
    }), rights,
  ]
}

export function accessPage() {
  const host = isAdministrator() && editor("Virtual host", "Save virtual host", ["name"], [
    field("Name", "name", { required: true }), field("Description", "description"),
  ], ({ name }) => find("vhosts/" + path(name)), async ({ name, description }) => {
    await put("vhosts/" + path(name), { description })
    return `Virtual host ${name} was saved.`
  })
  return [
    h("h1", null, "Access"),
    isAdministrator() ? people() : h("p", { class: "faint" }, "Only administrators can see users."),
    h("h2", null, "Virtual hosts"),
    list({
      label: "Virtual hosts", id: "hosts.", source: () => get("vhosts"), key: one => one.name, interval: 5000,
      texts: one => [one.name, one.description],
      columns: [
        { ...column("Name", "name"), kind: "name" }, figure("Messages", "messages", number),
        { ...column("Description", "description"), kind: "long" }, column("Default queue type", "default_queue_type"),
        { title: "", value: ({ name }) => host && changes("virtual host " + name, host, { name },
          "vhosts/" + path(name), "The virtual host and all its contents were deleted.") },
      ],
    }), host,
  ]
}
