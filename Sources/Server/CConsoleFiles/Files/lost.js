// When the node that serves the page is gone: saying so, and taking the login along to another.
//
// The login goes from tab to tab in a message, never in an address. The tab that has it gives it only to a window that
// it has opened itself, at a node of the cluster. That window keeps it only if it came from a node of its own cluster.

import { credentials, logIn } from "./api.js"
import { byID, fill, h } from "./dom.js"
import { moment } from "./format.js"
import { session } from "./session.js"
/** @typedef {import("./api.js").Item} Item */

const greeting = "warren: who is logged in?"

/** @param {Item} node */
const hostAndPort = node => /^(.+):(\d+)$/.exec(node.management_address)?.slice(1) ?? []

/** @param {string} host @param {string} port */
function origin(host, port) {
  try { return new URL(`${location.protocol}//${host}:${port}`).origin } catch { return "" }
}

/**
 * Whether a page is a node's: at its address or the host of its name, by the port that it tells or by this page's.
 * @param {string} page an origin @param {Item[]} nodes
 */
function isOfCluster(page, nodes) {
  return nodes.some(node => {
    const [host, port] = hostAndPort(node)
    const hosts = host ? [host, node.name.split("@")[1], host === "127.0.0.1" && "localhost"].filter(Boolean) : []
    return hosts.some(name => page === origin(name, port) || page === origin(name, location.port))
  })
}

/** The other nodes that have a console, with the origin of each. */
function others() {
  // Where this page came by another port than the one that is told, HTTPS for instance, the others have it, too.
  const isListed = session.nodes.some(node => node.name === session.node && hostAndPort(node)[1] === location.port)
  return session.nodes.filter(node => node.name !== session.node).flatMap(node => {
    const [host, port] = hostAndPort(node)
    return host ? [{ name: node.name, target: origin(host, isListed ? port : location.port) }] : []
  })
}

/**
 * Opens this page at another node, and answers its greeting.
 * @param {string} target an origin
 */
function goOn(target) {
  const opened = open(`${target}/${location.hash}`)
  // Behind a proxy nobody knows what is at the nodes' addresses.
  if (!opened || !isOfCluster(location.origin, session.nodes)) return
  addEventListener("message", function answer(event) {
    if (event.source !== opened || event.origin !== target || event.data !== greeting) return
    removeEventListener("message", answer)
    opened.postMessage({ authorization: credentials() }, target)
  })
}

/**
 * Asks the page that has opened this one for its login, once.
 * @param {() => void} enter
 */
export function askOpener(enter) {
  const opener = window.opener
  if (!opener) return
  addEventListener("message", function take(event) {
    if (event.source !== opener || typeof event.data?.authorization !== "string") return
    removeEventListener("message", take)
    window.opener = null
    if (credentials()) return
    // Who the nodes are is told only to somebody who is logged in.
    logIn(event.data.authorization, "nodes", nodes => isOfCluster(event.origin, nodes)).then(enter, () => {})
  })
  opener.postMessage(greeting, "*")
}

/** Links that open the current page on each of the other nodes. */
export const otherNodeLinks = () => others().map(({ name, target }) => [h("a", {
  href: target + "/",
  onclick: (/** @type {Event} */ event) => { event.preventDefault(); goOn(target) },
}, "Open " + name), " "])

/**
 * Shows or hides the notice that the node is not responding.
 * @param {boolean} hasAnswered
 */
export function noteAnswer(hasAnswered) {
  if (hasAnswered === !session.lostAt) return
  session.lostAt = hasAnswered ? 0 : Date.now()
  document.body.classList.toggle("lost", !hasAnswered)
  fill(byID("lost"), !hasAnswered && [
    h("b", null, `${session.node || "This node"} has not responded`),
    ` since ${moment(session.lostAt, "seconds")}. The data on this page is out of date. `, otherNodeLinks(),
  ])
}
