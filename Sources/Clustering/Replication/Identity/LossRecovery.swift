import Primitives
import Raft
import Topology

protocol LossRecoveryHost: ShardContext {
    var isMetadataCurrent: Bool { get }
    var clusterMembers: [NodeID] { get }
    var readiness: ReplicaReadiness { get }
    var histories: StartHistoryExchange { get }
    var balancer: LeadershipBalancer { get }
    var random: SeededRandom { get set }

    func step(_ replica: Replica, _ body: (inout RaftCore, inout RaftReady) -> Void)
    func clusterStore(of node: NodeID) -> StoreID?
    func propose(_ command: TopologyCommand, now: Instant) -> TopologyRequestID
}

/// Lets the surviving nodes go on after a majority of the data directories was permanently lost; see `GroupLosses`.
///
/// A lagging survivor may have an outdated member list. It could then elect itself and truncate another survivor's
/// newer entries. A replica therefore campaigns only after all survivors have reported their last index and term.
package final class LossRecovery {
    private unowned let shard: any LossRecoveryHost
    /// The permanently lost data directories and their nodes, according to the local replicas' stored metadata.
    private var lostStores: [StoreID: NodeID] = [:]
    /// The last index and term of each peer's logs. They are requested only after data directories were lost.
    private var logEnds: [NodeID: [GroupID: LogEnd]] = [:]
    /// The nodes named in the last "waiting for surviving nodes" log message, kept to avoid repeating the message.
    private var awaited: [NodeID] = []
    private(set) var isOnAcceptedCopy = false
    private var groupsInNewTerms: Set<GroupID> = []
    /// Where the local metadata log ended when this process started.
    private var initialMetadataEnd: LogEnd?

    init(_ shard: any LossRecoveryHost) { self.shard = shard }

    // MARK: Lost directories

    /// Records the lost data directories that the replica's stored metadata lists.
    func replicaAdded(_ replica: Replica) {
        if replica.group == .topology {
            initialMetadataEnd = LogEnd(term: replica.raft.lastTerm, index: replica.raft.lastIndex, mayLead: true)
        }
        let isOver = !hasOpenLosses(replica)
        for member in replica.losses where !isOver || member.store != .anyStore(of: member.node) {
            lostStores[member.store] = member.node
        }
    }

    /// Adds the permanently lost data directories that another shard (a thread hosting replicas) found at startup.
    func addLosses(of other: LossRecovery) { lostStores.merge(other.lostStores) { own, _ in own } }

    func isLost(_ store: StoreID) -> Bool { lostStores[store] != nil }

    func isLost(_ store: StoreID, of node: NodeID) -> Bool { lostStores[store] == node }

    /// Whether a peer's data is permanently lost. A peer that has rejoined on a new disk may hold newer entries.
    private func isLost(_ peer: NodeID, for replica: Replica) -> Bool {
        // To learn which disk a peer uses, a queue consults the cluster metadata. The Raft group that stores that
        // metadata consults its own member list instead.
        guard replica.group == .topology else {
            if lostStores[.anyStore(of: peer)] == peer { return true }
            guard let store = shard.clusterStore(of: peer), !store.isAwaited else {
                return lostStores.values.contains(peer)
            }
            return lostStores[store] == peer
        }
        let losses = replica.losses.filter { $0.node == peer }.map(\.store)
        guard !losses.isEmpty, !losses.contains(.anyStore(of: peer)) else { return !losses.isEmpty }
        return replica.descriptor.member(peer).map { losses.contains($0.store) } ?? true
    }

    /// Whether the replica's group still has members that an operator has named as lost.
    private func hasOpenLosses(_ replica: Replica) -> Bool {
        replica.descriptor.members.contains { member in
            replica.losses.contains { $0.node == member.node && $0.store == member.store }
        }
    }

    /// The nodes whose disks were declared lost but are still listed in this node's cluster metadata, ascending.
    var unreportedLosses: [NodeID] {
        Set(lostStores.filter { shard.clusterStore(of: $0.value) == $0.key }.map(\.value)).sorted()
    }

    /// Proposes to record permanently lost data directories in the cluster metadata, whose leader may not know of them.
    /// Does nothing until this node's copy of the metadata is up to date.
    func reportLosses() {
        guard shard.isMain, !lostStores.isEmpty, shard.isMetadataCurrent else { return }
        for node in unreportedLosses {
            guard let store = shard.clusterStore(of: node) else { continue }
            _ = shard.propose(.replaceStore(node, store, by: store.awaited), now: shard.now)
        }
    }

    /// Records that an operator let this node start from an outdated backup. Nodes with newer data should then lead.
    package func startsOnAcceptedCopy() {
        isOnAcceptedCopy = true
        shard.workers.enqueue(.acceptedCopy)
        shard.histories.acceptOwnStart()
        for replica in shard.allReplicas { shard.readiness.noteRestored(replica) }
    }

    /// Whether a replica was started from an outdated backup with an operator's approval, and has not caught up yet.
    func isAsAccepted(_ replica: Replica) -> Bool {
        isOnAcceptedCopy && shard.readiness.isLate(replica.group)
    }

    // MARK: Campaigns

    /// Whether a replica may campaign. After nodes were permanently lost, every surviving node must first report its
    /// last index and term. A queue's replica also waits until the cluster metadata is up to date and shows the lost
    /// nodes, because this node may no longer be a member of the queue.
    func allowsCampaign(_ replica: Replica) -> Bool {
        guard !replica.losses.isEmpty || isAsAccepted(replica) else { return true }
        guard knowsAllSurvivors(replica) else { return false }
        guard replica.group != .topology else { return true }
        return shard.isMetadataCurrent && replica.losses.allSatisfy { shard.clusterStore(of: $0.node) != $0.store }
    }

    /// Whether all surviving nodes have sent their last index and term, and no possible leader is ahead of `replica`.
    private func knowsAllSurvivors(_ replica: Replica) -> Bool {
        guard hasOpenLosses(replica) || isAsAccepted(replica) else { return true }
        let unheard = unheardSurvivors(of: replica)
        guard unheard.isEmpty else {
            if awaited != unheard { shard.output.events.append(.awaitsSurvivors(unheard)) }
            awaited = unheard
            return false
        }
        if replica.isAlone, replica.descriptor.hasChosenVoters(in: replica.group) {
            return hasBestMetadataLog && !canFormerVotersElect(replica)
        }
        let own = LogEnd(term: replica.raft.lastTerm, index: replica.raft.lastIndex, mayLead: true)
        return isBestLog(own, of: replica.group)
    }

    /// Whether a replica may vote for a candidate whose log ends as given. An accepted copy has forgotten what it
    /// acknowledged, so it judges by the logs of all running nodes instead. Nodes that are down are not awaited.
    func allowsVote(_ replica: Replica, for candidate: LogEnd) -> Bool {
        guard isAsAccepted(replica) else { return true }
        let awaitsReport = unheardSurvivors(of: replica).contains { peer in
            shard.peers[peer]?.historyCheck != .diverged
                && (shard.isLinked(peer) || shard.balancer.isReachedByPeer(peer))
        }
        return !awaitsReport && isBestLog(candidate, of: replica.group)
    }

    /// Raises an accepted copy's term before its first election. A second leader in a forgotten term would write
    /// entries that Raft cannot tell from the first one's. The step is random, because a copy can be restored twice.
    func skipForgottenTerms(_ replica: Replica) {
        guard isAsAccepted(replica), replica.knownLeader == nil, groupsInNewTerms.insert(replica.group).inserted else {
            return
        }
        let count = UInt32.random(in: 100_000..<200_000, using: &shard.random)
        shard.step(replica) { $0.skipTerms(count, into: &$1) }
    }

    /// Whether no peer that could lead the group has reported a more up-to-date log.
    private func isBestLog(_ end: LogEnd, of group: GroupID) -> Bool {
        logEnds.values.allSatisfy { ends in ends[group].map { !$0.mayLead || $0 <= end } ?? true }
    }

    /// Whether a quorum of the previous configuration has survived without the last one. Those nodes need no recovery,
    /// and would elect a second leader.
    private func canFormerVotersElect(_ replica: Replica) -> Bool {
        guard let previous = replica.configurations.dropLast().last else { return false }
        let voters = replica.descriptor(at: previous.index).members.filter { $0.role == .voter }
        let ends = voters.compactMap { logEnds[$0.node]?[.topology] }
        return ends.count { $0.mayLead && $0.index < replica.raft.configurationIndex } > voters.count / 2
    }

    /// Whether this node is the one survivor that may elect itself. No votes are cast, so the lowest ID breaks a tie,
    /// and entries that this process has received from the winner do not count.
    private var hasBestMetadataLog: Bool {
        guard let own = initialMetadataEnd else { return false }
        return logEnds.allSatisfy { peer, ends in
            guard let end = ends[.topology], end.mayLead else { return true }
            return shard.node < peer ? end <= own : end < own
        }
    }

    /// Returns the nodes that may have a log of the replica's group. A large cluster does not wait for an absent node
    /// if the current metadata and the replica agree on the members, and that node is not among them.
    private func possibleHolders(of replica: Replica) -> Set<NodeID> {
        let members = Set(replica.descriptor.members.map(\.node))
        guard shard.peers.areMany, shard.isMetadataCurrent,
            let queue = shard.topology.queue(group: replica.group), members == Set(queue.replicas.map(\.node))
        else { return members.union(shard.peerNodes + shard.clusterMembers) }
        return members.union(shard.peerNodes.filter { shard.isUp($0) })
    }

    /// Returns the surviving nodes that have not yet sent the last index and term of their Raft logs.
    private func unheardSurvivors(of replica: Replica) -> [NodeID] {
        possibleHolders(of: replica).filter { peer in
            guard peer != shard.node, !isLost(peer, for: replica) else { return false }
            // An older release cannot report where its logs end, so it only has to be connected.
            if let level = shard.peers[peer]?.featureLevel, level < ClusterFeature.returningStores.level {
                return !(shard.peers[peer]?.isLinked ?? false)
            }
            return logEnds[peer] == nil
        }.sorted()
    }

    // MARK: Messages

    /// Asks a newly connected peer where its logs end, if this node is recovering from a loss.
    func peerLinkUp(_ peer: NodeID) {
        guard !lostStores.isEmpty || isOnAcceptedCopy,
            shard.peers[peer]?.featureLevel ?? .first >= ClusterFeature.returningStores.level
        else { return }
        shard.peers.outboxes[peer]?.outbox.append(.logEndsRequest, group: .topology) { _ in }
    }

    func peerLinkDown(_ peer: NodeID) { logEnds[peer] = nil }

    /// Sends for each group: u64 group, u64 term, u64 index, and a u8 that is 1 if this node could lead.
    func sendLogEnds(to peer: NodeID) {
        let known = shard.workers.fromAll(\.lossRecovery.ownLogEnds).flatMap(\.self)
        shard.peers.outboxes[peer]?.outbox.append(.logEnds, group: .topology, sizeHint: 25 * known.count) { writer in
            for (group, end) in known {
                writer.write(group.rawValue)
                writer.write(end.term.rawValue)
                writer.write(end.index.rawValue)
                writer.write(UInt8(end.mayLead ? 1 : 0))
            }
        }
    }

    private var ownLogEnds: [(GroupID, LogEnd)] {
        shard.allReplicas.filter { !$0.isVolatile }.map {
            ($0.group, LogEnd(term: $0.raft.lastTerm, index: $0.raft.lastIndex, mayLead: $0.raft.canCampaign))
        }
    }

    func receive(logEnds content: Bytes, from peer: NodeID) throws(DecodingFailure) {
        logEnds[peer] = try LogEnd.decode(content)
    }

    #if TEST_HOOKS
        func assumeEmptyLogs() {
            for peer in shard.peerNodes { logEnds[peer] = [:] }
        }
    #endif
}
