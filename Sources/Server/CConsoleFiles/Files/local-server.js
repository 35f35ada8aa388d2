// Requests to the process of `warren local ui`, which serves this page.

/**
 * @typedef {object} State
 * @property {number} microseconds
 * @property {{members: string[], nodes: Report[]}} raft
 * @property {Record<string, "running" | "paused" | "stopped" | "killed">} processes
 * @property {{a: string, b: string, cut: boolean, delay_ms: number}[]} connections
 * @property {Record<string, string>} consoles
 * @property {{running: boolean} & Record<LoadCount, number>} load
 * @property {Record<"publisher" | "consumer", string | null>} clients - The nodes to which the load is connected.
 * @property {string | null} build - A remark on the kind of build that the load has measured.
 * @property {Fault[]} faults
 * @property {any[]} failovers
 */
/**
 * @typedef {"confirmed" | "delivered" | "pending" | "overdue" | "lost" | "redelivered" | "newest_confirmed"
 *   | "checked_through" | "longest_wait_microseconds"} LoadCount
 * @typedef {{node: string, peers: {up: boolean}[], replica?: Replica, events: RaftEvent[]}} Report
 * @typedef {{role: string, term: number, leader?: string, last_index: number, commit_index: number,
 *   entries: {index: number, term: number}[]}} Replica
 * @typedef {{event: string, microseconds: number, peer?: string, reason?: string, index?: number,
 *   entries?: number}} RaftEvent
 * @typedef {{id: number, microseconds: number, text: string, repair: boolean, outage_microseconds?: number,
 *   ongoing: boolean}} Fault
 */
/** @typedef {{action: string} & Record<string, string | number | boolean>} Action */

const POLL_MILLISECONDS = 200
const TIMEOUT_MILLISECONDS = 10000

/** @type {((state: State) => void)[]} */
const waiting = []

/**
 * A state that is requested after this call, and so includes the actions that have finished.
 * @returns {Promise<State>}
 */
export const nextState = () => new Promise(resolve => waiting.push(resolve))

/** @returns {Promise<State | null>} */
function readState() {
  const request = new AbortController()
  const timer = setTimeout(() => request.abort(), TIMEOUT_MILLISECONDS)
  return fetch("state", { signal: request.signal }).then(answer => answer.ok ? answer.json() : null)
    .catch(() => null).finally(() => clearTimeout(timer))
}

/**
 * Polls while the page is visible or a scenario waits for the cluster.
 * @param {(state: State | null) => void} show gets null if the server does not answer
 */
export async function watch(show) {
  try {
    const due = waiting.length
    if (document.hidden && !due) return
    const state = await readState()
    show(state)
    if (state) for (const resolve of waiting.splice(0, due)) resolve(state)
  } finally {
    setTimeout(watch, POLL_MILLISECONDS, show)
  }
}

/** @param {Action} action */
export async function act(action) {
  const headers = { "Content-Type": "application/json", "X-Warren-UI": "1" }
  const answer = await fetch("action", { method: "POST", headers, body: JSON.stringify(action) })
    .catch(() => { throw new Error("warren local ui does not answer") })
  if (!answer.ok) throw new Error((await answer.json().catch(() => null))?.error ?? `HTTP status ${answer.status}`)
}
