// The guided scenarios. Each step acts on the cluster, and then checks the outcome against what the nodes report.
import { counted, number } from "./format.js"
import { outage } from "./local-account.js"

/** @typedef {import("./local-server.js").State} State */
/**
 * @typedef {object} Run
 * @property {number | null} atRisk the confirmed messages that were in the queue at the first fault
 * @property {(action: import("./local-server.js").Action) => Promise<void>} act
 * @property {<T>(what: string, test: (state: State) => T | false | undefined) => Promise<T>} until waits for a result
 * @property {(what: string, test: (state: State) => string | false | undefined) => Promise<void>} check also shows it
 */
/** @typedef {{title: string, text: () => string, perform: (run: Run) => Promise<void>}} Step */
/** @typedef {{title: string, summary: string, isIdle?: boolean, steps: () => Step[], conclusion: string}} Scenario */

/** @param {State} state @param {string} name */
const nodeOf = (state, name) => state.raft.nodes.find(each => each.node === name)

/** @param {State} state */
const replicas = state => state.raft.nodes.flatMap(({ node, replica }) => replica ? [{ node, ...replica }] : [])

/**
 * The leader that a majority follows, and the other members.
 * @param {State} state
 */
function leadership(state) {
  const all = replicas(state), { members } = state.raft
  const leader = all.find(({ node, role, term }) => role === "leader"
    && all.filter(each => each.leader === node && each.term === term).length > members.length / 2)
  return leader && { ...leader, followers: members.filter(name => name !== leader.node).sort(), state }
}

/**
 * Steps look the leader up when they act, because leadership returns to the queue's preferred node by itself.
 * @param {Run} run
 */
const findLeader = run => run.until("a leader", leadership)

/** @param {State} state @param {string} kind @param {State} before */
const eventsSince = (state, kind, before) => state.raft.nodes.flatMap(({ node, events }) => events
  .filter(each => each.event === kind && each.microseconds >= before.microseconds).map(each => ({ node, ...each })))

/** @param {Run} run @param {number} oldTerm @param {string} [loser] */
const checkElection = (run, oldTerm, loser) => run.check("a new leader", state => {
  const leader = leadership(state)
  return leader && leader.term > oldTerm && leader.node !== loser
    && `${leader.node} was elected in term ${leader.term}.`
})

/** @param {Run} run */
async function checkLogs(run) {
  const { last_index } = await findLeader(run)
  await run.check("all replicas to catch up", state => {
    const count = replicas(state).filter(each => each.commit_index >= last_index).length
    return count === state.raft.members.length && `All ${count} replicas have committed entry ${number(last_index)}.`
  })
}

/** @param {Run} run */
async function checkAccount(run) {
  const before = await run.until("the load to be switched on", ({ load }) => load.running && load)
  await run.check("the delivery of every confirmed message", ({ load }) => {
    if (load.lost) throw new Error(`The load has lost ${counted(load.lost, "confirmed message")}.`)
    return load.confirmed !== before.confirmed && load.checked_through >= before.newest_confirmed
      && `All ${number(before.confirmed)} confirmed messages were delivered; ${number(run.atRisk)} were at risk.`
  })
}

/** @param {Run} run */
async function recover(run) {
  await run.act({ action: "heal" })
  await checkLogs(run)
  await checkAccount(run)
}

/**
 * Brings the cluster from any state into the one in which a scenario begins.
 * @param {Run} run @param {Scenario} scenario
 */
export async function prepare(run, scenario) {
  await run.act({ action: "heal" })
  await run.until("all nodes to hear each other", ({ raft, processes }) =>
    raft.nodes.length === Object.keys(processes).length && raft.nodes.every(node => node.peers.every(peer => peer.up)))
  await run.act({ action: "load", on: true })
  const { state: before, followers, last_index } = await findLeader(run)
  if (followers.length < 2) {
    throw new Error(`The queue has ${counted(followers.length + 1, "replica")}, and needs three to survive a failure. `
      + "Start a new cluster with “warren local up --fresh --nodes 3”.")
  }
  await run.until("all replicas to catch up", state => state.load.confirmed !== before.load.confirmed
    && state.load.pending > 0
    && replicas(state).filter(each => each.commit_index >= last_index).length > followers.length)
  if (scenario.isIdle) await run.act({ action: "pause-load" })
}

/** @returns {Step[]} */
function killedLeader() {
  let victim = ""
  return [{
    title: "Kill the leader",
    text: () => "The leader confirms a message once a majority of the replicas has it on disk. When its process dies, "
      + "its connections close, so the followers notice at once. One of them asks for pre-votes, and then for votes.",
    async perform(run) {
      const { node, term, state: before } = await findLeader(run)
      victim = node
      await run.act({ action: "kill", node })
      await checkElection(run, term)
      await run.check("the load to measure the outage", ({ faults }) => {
        const fault = faults.find(each => !each.repair && each.microseconds >= before.microseconds)
        return fault?.outage_microseconds != null && !fault.ongoing && `Confirms paused for ${outage(fault)}.`
      })
    },
  }, {
    title: "Start it again",
    text: () => `The queue works without ${victim}, and the timeline below shows the election. When ${victim} `
      + "returns, it learns of the new term, follows the new leader, and receives what it has missed.",
    perform: recover,
  }]
}

/** @returns {Step[]} */
function isolatedLeader() {
  let victim = "", lastIndex = 0
  return [{
    title: "Isolate the leader",
    text: () => "The load pauses with messages in the queue, so that you can compare the logs. This step cuts the "
      + "leader's connections and publishes three messages to it at once. It appends them, but cannot commit or "
      + "confirm them alone.",
    async perform(run) {
      const { node, term } = await findLeader(run)
      victim = node
      await run.act({ action: "isolate", node, publish: 3 })
      await checkElection(run, term, node)
      await run.check(`entries that only ${node} has`, state => {
        const own = nodeOf(state, node)?.replica, leader = leadership(state)
        const fork = own && leader?.entries.find(entry => entry.term > term)
        if (!own || !fork || own.role === "leader" || own.last_index < fork.index) return false
        lastIndex = own.last_index
        return `${node} has stepped down. Its entry ${number(fork.index)} is uncommitted and from term ${term}; `
          + `the leader's is from term ${fork.term}.`
      })
    },
  }, {
    title: "Reconnect it",
    text: () => `The logs now disagree, and the new leader's log wins. ${victim} must remove its conflicting entries `
      + "and store the leader's in their place.",
    async perform(run) {
      const { state: before } = await findLeader(run)
      await run.act({ action: "heal" })
      await run.check(`${victim} to truncate its log`, state => {
        const { index = Infinity, entries = 0 } =
          eventsSince(state, "truncated", before).find(each => each.node === victim) ?? {}
        return index <= lastIndex
          && `${victim} removed ${counted(entries, "entry", "entries")}, starting at ${number(index)}.`
      })
      await checkLogs(run)
    },
  }, {
    title: "Switch the load on",
    text: () => "The logs agree again: at each index, all replicas have an entry of the same term.",
    async perform(run) {
      await run.act({ action: "load", on: true })
      await checkAccount(run)
    },
  }]
}

/** @returns {Step[]} */
function staleReplica() {
  let stale = ""
  return [{
    title: "Isolate a follower",
    text: () => "The other replicas are still a majority, and keep committing messages. The isolated one falls behind. "
      + "If it became the leader, those messages would be lost.",
    async perform(run) {
      stale = (await findLeader(run)).followers[0]
      await run.act({ action: "isolate", node: stale })
      await run.check(`${stale} to fall behind`, state => {
        const own = nodeOf(state, stale)?.replica, leader = leadership(state)
        return own && leader && !own.leader && leader.commit_index > own.last_index + 20
          && `The log of ${stale} ends at ${number(own.last_index)}, and the others have committed more.`
      })
    },
  }, {
    title: "Let it campaign",
    text: () => `This step reconnects ${stale} to every node but the leader, so it asks for pre-votes. Then it kills `
      + `the leader. ${stale} has a head start, but no replica supports a candidate whose log is older than its own.`,
    // The leader dies last. Otherwise an up-to-date follower would usually win before the stale one could ask.
    async perform(run) {
      const { node, term, state: before } = await findLeader(run)
      for (const b of Object.keys(before.processes)) {
        if (b !== stale && b !== node) await run.act({ action: "reconnect", a: stale, b })
      }
      await run.check(`a replica to refuse ${stale}`, state => {
        const refusal = eventsSince(state, "pre_vote_refused", before)
          .find(each => each.peer === stale && each.reason === "stale_log")
        return refusal && `${refusal.node} refused ${stale}, whose log is stale.`
      })
      await run.act({ action: "kill", node })
      await checkElection(run, term, stale)
    },
  }, {
    title: "Heal the cluster",
    text: () => `${stale} has lost, and the winner sends it what it has missed. Once it has caught up, it may lead.`,
    perform: recover,
  }]
}

/** @returns {Step[]} */
function lostMajority() {
  let victim = "", oldTerm = 0
  return [{
    title: "Kill a majority",
    text: () => "This step kills followers until the leader is in a minority. It cannot tell whether they are dead or "
      + "have elected another leader, so it steps down. Publishers get no confirms.",
    async perform(run) {
      const { node, term, followers } = await findLeader(run)
      const victims = followers.slice(-Math.ceil((followers.length + 1) / 2))
      victim = victims[0]
      oldTerm = term
      for (const name of victims) await run.act({ action: "kill", node: name })
      await run.check(`${node} to step down`, state => nodeOf(state, node)
        && replicas(state).every(each => !each.leader) && `${node} has stepped down, and no replica leads.`)
      let last = { confirmed: -1, microseconds: 0 }
      await run.check("confirms to stop", ({ load: { confirmed }, microseconds }) => {
        if (confirmed !== last.confirmed) last = { confirmed, microseconds }
        return microseconds - last.microseconds > 1e6 && `Confirms have stopped at ${number(confirmed)}.`
      })
    },
  }, {
    title: "Start one node",
    text: () => `With ${victim}, there is a majority again. Any two majorities share a replica, so this one has every `
      + "confirmed message, and elects a leader that has them all.",
    async perform(run) {
      const before = await run.until("the load's account", state => state.load)
      await run.act({ action: "restart", node: victim })
      await checkElection(run, oldTerm)
      await run.check("confirms to resume", ({ load }) => load.confirmed > before.confirmed && "Confirms have resumed.")
    },
  }, {
    title: "Heal the cluster",
    text: () => "The queue works, but one more failure would stop it again.",
    perform: recover,
  }]
}

/** @type {Scenario[]} */
export const SCENARIOS = [{
  title: "A leader is killed", summary: "A follower takes over.", steps: killedLeader,
  conclusion: "The crash was a pause, and lost no confirmed message. The queue's preferred leader gets the "
    + "leadership back about ten seconds after it returns.",
}, {
  title: "A leader is isolated", summary: "Its unconfirmed entries are overwritten.", steps: isolatedLeader,
  isIdle: true,
  conclusion: "Only uncommitted entries were overwritten. This is why a publisher must keep a message until it is "
    + "confirmed.",
}, {
  title: "A stale replica campaigns", summary: "It asks first, and loses the election.", steps: staleReplica,
  conclusion: "Only a replica that has every committed entry can win an election.",
}, {
  title: "A majority is lost", summary: "The queue waits until it returns.", steps: lostMajority,
  conclusion: "Without a majority, the queue stops instead of confirming messages that it could lose.",
}]
