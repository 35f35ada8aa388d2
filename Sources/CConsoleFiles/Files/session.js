// Who is logged in, at which node of which cluster.

import { get, names } from "./api.js"
/** @typedef {import("./api.js").Item} Item */

export const session = {
  /** As `whoami` tells. */
  user: { name: "", tags: /** @type {string[]} */ ([]) },
  /** The name of the node that serves the page, for those who may know it. */
  node: "",
  /**
   * As they were last seen.
   * @type {Item[]}
   */
  nodes: [],
  /** The virtual host that forms begin with: `/`, or the user's first where he has not got that. */
  home: "/",
  /** @type {string[]} */
  exchangeTypes: [],
  /** Since when the node does not answer; 0 while it does. */
  lostAt: 0,
}

export const isAdministrator = () => session.user.tags.includes("administrator")
/** Who sees the cluster's nodes; others see their own virtual hosts and clients. */
export const isMonitor = () => isAdministrator() || session.user.tags.includes("monitoring")
export const isPolicymaker = () => isAdministrator() || session.user.tags.includes("policymaker")

/** @returns {Promise<Item[]>} */
export const loadNodes = async () => session.nodes = isMonitor() ? await get("nodes") : []

/**
 * Asks for all of it, and brings the cluster's name.
 * @returns {Promise<string>}
 */
export async function beginSession() {
  const [user, cluster] = await Promise.all([get("whoami"), get("overview")])
  session.user = user
  const hosts = await names("vhosts")
  session.home = hosts.includes("/") ? "/" : hosts[0] ?? "/"
  session.node = cluster.node ?? ""
  session.exchangeTypes = cluster.exchange_types.map((/** @type {Item} */ type) => type.name)
  await loadNodes()
  return cluster.cluster_name
}
