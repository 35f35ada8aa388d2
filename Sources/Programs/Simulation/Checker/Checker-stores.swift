import LogStore
import PeerLink
import Primitives
import Raft
import Replication
import Topology

// Disks that leave their machines and come back, and the processes on them.
extension Checker {
    /// A data directory is in no machine at the moment.
    func unmounted(_ store: StoreID) { displaced.insert(store) }

    /// A data directory is lost for good, or set aside: another one speaks for the node.
    func lost(_ store: StoreID) {
        forgetful.remove(store)
        forgetPromises(of: store)
    }

    /// A data directory is an older copy of itself from now on.
    func wentBack(_ store: StoreID?) { if let store { forgetful.insert(store) } }

    /// Whether anything that was said on the data directory has counted for the metadata.
    func hasCounted(_ store: StoreID) -> Bool {
        acknowledgements.keys.contains { $0.group == .topology && $0.instance.store == store }
            || votes.keys.contains { $0.group == .topology && $0.voter.store == store }
    }

    /// Checks what applies to every tick, and returns whether the other checks apply too. They do not to a stranded
    /// witness, whose history the checker has given up: that process must never write an entry.
    func isWatched(_ process: SimulatedProcess, _ shard: Shard, _ output: ShardOutput) -> Bool {
        bounds.appliedInTick = 0
        checkSentBytes(of: process, output)
        checkMemory(of: process, shard, output)
        guard process.node == simulation.strays.stranded else { return true }
        for case .entry(let entry) in output.records {
            fail(
                "histories never merge", "\(process.node) writes \(entry.index) of \(entry.group) into its old history")
        }
        return false
    }

    /// A data directory was restored while its only witness was down, and these logs are left for the others.
    func restoredWithoutWitness(_ store: StoreID, _ surviving: SurvivingReplicas) {
        forgetPromises(of: store)
        votes = votes.filter { $0.key.voter.store != store }
        lostMajority([], surviving)
        forgetMessages(lostWith: surviving)
    }

    // MARK: Processes

    /// A process is linked with another one, and may say something.
    func linked(_ process: SimulatedProcess) {
        // What was promised before its disk was put back is forgotten, and what is promised from now on is not.
        if forgetful.remove(process.shard.store) != nil { forgetPromises(of: process.shard.store) }
        let name = (incarnation: process.shard.incarnation, since: process.startedAt)
        guard let known = speakers[process.node], known.incarnation >= name.incarnation else {
            speakers[process.node] = name
            return
        }
        // One that comes behind a later one is not listened to for long.
        if known.incarnation == name.incarnation && known.since != name.since {
            fail(
                "incarnations",
                "\(process.node) uses \(name.incarnation), which another of its processes has already used")
        }
    }

    /// A leader has met another process of a node than before, or does not let it in. What its predecessors have
    /// acknowledged in this term counts no more until it has said the same.
    func restarted(_ process: SimulatedProcess, at leader: SimulatedProcess) {
        restarts[leader.node, default: [:]][0, default: []].append(process.identity)
    }

    /// What a leader has committed in the tick in which it met them may have counted before.
    func forgetRestarted(at leader: SimulatedProcess, _ shard: Shard) {
        for process in restarts[leader.node]?.removeValue(forKey: shard.number) ?? [] {
            // The workers hear of it with this tick of the main shard.
            for worker in leader.workers where shard.number == 0 {
                restarts[leader.node]?[worker.shard.number, default: []].append(process)
            }
            guard !leader.shard.stores.isRetired(process.store, of: process.node) else { continue }
            for group in shard.replicaGroups {
                guard let state = shard.replicaState(of: group), state.role == .leader else { continue }
                let since = instances[StoredReplica(store: process.store, group: group)] ?? 0
                let instance = ReplicaInstance(store: process.store, since: since)
                acknowledgements[Acknowledger(group: group, term: state.term, instance: instance)] = nil
            }
        }
    }

    // MARK: Stores

    /// The metadata have another data directory in a node's place: it has lost its own, or that is away.
    func checkReplacement(of node: NodeID, by store: StoreID) {
        guard let old = topology.stores(of: node).dropLast().last?.store, !old.isAwaited, !store.isAwaited,
            !displaced.contains(old)
        else { return }
        fail("replacement", "\(node) is recorded with \(store), but never lost \(old)")
    }

    /// A node's data directory is refused for good: no group needs it.
    func checkRetirement(of store: StoreID, at node: NodeID, by peer: NodeID) {
        for group in simulation.expectedGroups {
            guard let member = configurations[group]?.last?.descriptor.member(node), member.store == store,
                member.role == .voter
            else { continue }
            let isKept = isKept(group) { $0.node != node && simulation.volume(of: $0.node).store == $0.store }
            if !isKept { fail("retirement", "\(peer) refuses \(node) with its disk, which \(group) needs") }
        }
    }

    /// Whether a data directory has the last that is committed.
    func hasAllCommitted(_ store: StoreID, _ group: GroupID) -> Bool {
        guard let last = committed[group]?.last else { return true }
        return disks[store]?.has(group, LogIndex(UInt64(committed[group]?.count ?? 0)), of: last.term) ?? false
    }

    /// Whether all that is committed is on the disks of a majority, of which these members count.
    func isKept(_ group: GroupID, by counts: (GroupDescriptor.Member) -> Bool) -> Bool {
        guard let last = committed[group]?.last else { return true }
        let index = LogIndex(UInt64(committed[group]?.count ?? 0))
        // A leader may be about to have other members, by whom it counts already.
        let known = simulation.processes.compactMap { $0.shard(of: group).inspector.configurations(of: group).last }
        return ([configurations[group]?.last].compactMap(\.self) + known).contains { configuration in
            let voters = configuration.descriptor.members.filter { $0.role == .voter && !givenUp.contains($0.store) }
            let count = voters.count { counts($0) && disks[$0.store]?.has(group, index, of: last.term) ?? false }
            return count > voters.count / 2
        }
    }
}
