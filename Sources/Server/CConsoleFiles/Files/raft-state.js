// Interprets the nodes' reports about one Raft group: who leads, who is missing, and which connections work.

/** @typedef {Record<string, any>} Item */
/**
 * @typedef {object} Member
 * @property {string} name
 * @property {string} role a Raft role, the state of a process that does not run, "unreachable" or "none"
 * @property {string} title the role in words
 * @property {string} detail what follows the title
 * @property {Item} [report] absent if the node did not answer
 * @property {Item} [replica]
 */
/**
 * @typedef {object} Group
 * @property {Member[]} members
 * @property {Member} [leader] the one with the highest term
 * @property {Member} [hiddenLeader] one that did not answer, but that its followers still hear
 * @property {Item[]} events of all nodes, oldest first, each with its `node`
 * @property {number} now in microseconds
 * @property {number} voters
 * @property {number} answering the number of voters that answered
 * @property {boolean} isBlind whether the nodes that did not answer could be serving the queue
 * @property {boolean} isLocal whether the processes are known, so that a node which does not answer is only slow
 * @property {string} observer
 * @property {(text: string) => string} short
 */

/** @type {Record<string, string>} */
const titles = {
  leader: "Leader", follower: "Follower", pre_vote: "Pre-candidate", candidate: "Candidate", none: "No replica",
  unreachable: "Unreachable", paused: "Paused", stopped: "Stopped", killed: "Killed",
}

/**
 * The reasons for refusing a vote.
 * @type {Record<string, string>}
 */
export const refusals = {
  stale_log: "stale log", has_leader: "has leader", already_voted: "backs rival", old_term: "old term",
  may_not_vote: "cannot vote",
}

/**
 * Returns a function that shortens each NAME@HOST in a text to the half that tells the nodes apart.
 * @param {string[]} names @returns {(text: string) => string}
 */
export function shortener(names) {
  const half = [0, 1].find(half => new Set(names.map(name => name.split("@")[half])).size === new Set(names).size)
  const longestFirst = [...names].sort((a, b) => b.length - a.length)
  return text => half == null ? text
    : longestFirst.reduce((text, name) => text.split(name).join(name.split("@")[half] ?? name), text)
}

/** @param {Item} state @param {Item} extras @returns {Group} */
export function interpret(state, { processes, microseconds }) {
  /** @type {Item[]} */
  const reports = state.nodes ?? []
  /** @type {string[]} */
  const replicas = [...state.members ?? [], ...reports.filter(one => one.replica).map(one => one.node)]
  const names = [...new Set([...replicas, ...Object.keys(processes ?? {})])]
    .sort((a, b) => a.localeCompare(b, "en", { numeric: true }))
  const short = shortener([...names, ...reports.map(one => one.node)])
  const observer = processes ? "this page" : short(state.observer ?? "")
  const members = names.map(name => {
    const process = processes?.[name] ?? "running"
    const report = process === "running" ? reports.find(one => one.node === name) : undefined
    const replica = report?.replica
    const role = replica?.role ?? (report ? "none" : process === "running" ? "unreachable" : process)
    return {
      name, role, report, replica, title: role === "follower" && !replica.voter ? "Non-voter" : titles[role] ?? role,
      detail: replica ? "term " + replica.term : role === "unreachable" ? "from " + observer : "",
    }
  })
  const [leader, ...deposed] = members.filter(one => one.role === "leader")
    .sort((a, b) => b.replica.term - a.replica.term)
  for (const one of deposed) one.title = "Old leader"
  const voters = members.filter(one => one.replica?.voter ?? (!replicas.length || replicas.includes(one.name)))
  return {
    members, leader, short, observer, voters: voters.length, answering: voters.filter(one => one.replica).length,
    isLocal: processes != null,
    hiddenLeader: members.find(other => !leader && other.role === "unreachable"
      && members.some(one => one.replica?.leader === other.name && hears(one, other))),
    isBlind: !leader && 2 * voters.filter(one => one.role === "unreachable").length > voters.length,
    now: microseconds ?? Math.max(0, ...reports.map(one => one.microseconds)),
    events: members.flatMap(({ name, report }) => /** @type {Item[]} */ (report?.events ?? [])
      .map(event => /** @type {Item} */ ({ ...event, node: name }))).sort((a, b) => a.microseconds - b.microseconds),
  }
}

/** @param {Member} listener @param {Member} speaker @returns {boolean | undefined} */
export const hears = (listener, speaker) =>
  listener.report?.peers.find((/** @type {Item} */ peer) => peer.node === speaker.name)?.up

/** @param {Member} a @param {Member} b */
export function connectionState(a, b) {
  const views = [hears(a, b), hears(b, a)]
  if (views.includes(false)) return views.includes(true) ? "one-way" : "down"
  return views.includes(true) ? "up" : "unknown"
}

/** @param {Group} group @returns {[mood: string, headline: string, explanation: string]} */
export function summary({ members, leader, hiddenLeader, voters, answering, isBlind, isLocal, observer, short }) {
  const majority = (voters >> 1) + 1
  if (leader) {
    const reached = members.filter(one => one === leader || ((one.replica?.voter ?? one.role === "unreachable")
      && connectionState(leader, one) === "up")).length
    return [
      reached < majority ? "grave" : reached < voters ? "troubled" : "calm",
      `${short(leader.name)} leads in term ${leader.replica?.term}.`,
      voters === 1 ? "It is the only voter."
        : `${reached} of ${voters} replicas connected; a commit needs ${majority}.`,
    ]
  }
  if (hiddenLeader) return ["troubled", `${short(hiddenLeader.name)} leads,`, `but it is unreachable from ${observer}.`]
  if (isLocal && answering < majority && members.some(one => one.role === "unreachable")) {
    return ["troubled", "Some nodes are slow to answer this page.", "They may still be serving."]
  }
  if (isBlind) {
    return ["grave", `A majority is unreachable from ${observer}.`, "Those replicas may still be serving."]
  }
  return ["grave", "No leader.", answering < majority
    ? `${answering} of ${voters} replicas available; an election needs ${majority}.`
    : `A candidate needs ${majority} of ${voters} votes.`]
}
