package import PeerLink
package import Primitives
import Raft
package import Topology

// The data directories of nodes: lost, replaced, away for a time, or put back to an older copy.

/// What is to become of a node that wants to be linked.
package enum StoreVerdict: Hashable, Sendable {
    case welcome
    /// Its data directory is an older copy of itself, and every group has a majority without it. The node can set its
    /// data aside and be refilled.
    case isReplaceable
    /// Its data directory is an older copy of itself, and some group cannot do without it. The node must not vote.
    case isOlder
    /// Its data directory looks like an older copy, but a majority may have gone on with it. The node is let in so that
    /// both can compare their `StoreHistories`, and nothing else that it says counts before that.
    case awaitsHistory
    /// A later process was on its data directory. By its number nobody can tell whether it has what that one had.
    case isOutrun(by: Incarnation)
}

/// How this node looks after the others' data directories.
struct StoreWatch {
    var memory = StoreMemory()
    var histories = HistoryWatch()
    /// When to see which queues go on without stores that were replaced; never while there are none.
    var nextLook = Instant.distantFuture
    /// When the metadata are told next how far the nodes' logs have come.
    var nextReaches = Instant.zero

    var next: Instant { min(nextLook, nextReaches, histories.nextMessage) }
}

extension Shard {
    // MARK: Another in the place of one

    /// A node is on a store that the cluster does not know: it lost its data directory, or one that was away is back.
    /// The leader of the topology has it put on record, by which all groups go. A store that is retired never comes
    /// here.
    func considerStore(of peer: NodeID) {
        guard let replica = replicas[.topology], replica.isServing, let store = presentStore(of: peer),
            let known = clusterStore(of: peer), known != store,
            // One that runs under another's number has lost nothing, nor has the other.
            topology.owner(of: store) ?? peer == peer,
            !founders.contains(where: { $0.store == store && $0.node != peer })
        else { return }
        _ = propose(.replaceStore(peer, known, by: store), now: now)
    }

    /// The data directory that a node is on; nil where that is not known now, or its place is another's for good.
    private func presentStore(of peer: NodeID) -> StoreID? {
        guard peer != node else { return isRetired(store, of: node) ? nil : store }
        // A connection may stand long after the process behind it has ended.
        guard let state = peers[peer], state.isLinked, state.isUp, state.process == state.incarnation, !state.isForeign,
            state.storeDoubtedUntil <= now
        else { return nil }
        return state.store
    }

    func considerStores() {
        for peer in peerNodes + [node] { considerStore(of: peer) }
        reportLosses()
    }

    /// The topology has another store in a node's place.
    func storeReplaced(of peer: NodeID, by store: StoreID) {
        // What a start replays is no news.
        if !(replicas[.topology]?.isCatchingUp ?? false) {
            output.events.append(.storeReplaced(node: peer, by: store))
        }
        considerForeign(peer)
        for replica in allReplicas { considerMembers(replica) }
        if let metadata = replicas[.topology], metadata.isLeader, follows(peer, metadata) {
            retransmit(metadata, to: peer)
        }
        if stores.nextLook == .distantFuture { stores.nextLook = now + Shard.storeLookInterval }
        // It may be on a third one by now, whose turn was asked for in vain while this change was under way. Or the
        // change is newer than the link, which is then given up.
        peers[peer]?.storeDoubtedUntil = now + Shard.storeDoubt
        considerStore(of: peer)
    }

    /// Whether a linked node is on a store whose place another has taken for good.
    func considerForeign(_ peer: NodeID) {
        guard let state = peers[peer], state.isLinked, let store = state.store else { return }
        let isForeign = isRetired(store, of: peer)
        if isForeign && !state.isForeign { output.events.append(.foreignStore(node: peer, store: store)) }
        peers[peer]?.isForeign = isForeign
    }

    // MARK: The way back

    /// A node that lost its data has everything again once it is a voter wherever it should be.
    func considerRejoined() {
        guard let since = copies.rejoiningSince, copies.outsiders.isEmpty, topology.store(of: node) == store,
            let replica = replicas[.topology], replica.applied == replica.raft.commit
        else { return }
        copies.rejoiningSince = nil
        output.events.append(.rejoined(queues: groups.count - 1, after: now - since))
    }

    /// The members of the metadata's group change last: a store that queues may still need can then complete the
    /// majority that its return takes. Meanwhile the node gets the metadata on its new one, and does not count there.
    func keepingReturningStores(_ intention: GroupDescriptor, of replica: Replica) -> GroupDescriptor {
        var next = intention
        for place in next.members.indices {
            guard let member = replica.descriptor.member(next.members[place].node), member.role == .voter,
                member.store != next.members[place].store, topology.isCountedOn(member.store)
            else { continue }
            next.members[place] = member
        }
        return next
    }

    /// Whether a node is sent the group's log: as its member, or on the store that will be the member's. Of the queues
    /// those are at it whose members are being changed.
    func follows(_ peer: NodeID, _ replica: Replica) -> Bool {
        if isMember(peer, of: replica) { return true }
        guard topology.isEnabled(.returningStores), let member = replica.descriptor.member(peer),
            let store = peers[peer]?.store, topology.store(of: peer) == store
        else { return false }
        return replica.group == .topology
            || replica.isReconciling
                && topology.queue(group: replica.group)?.copy(on: peer)?.since == member.since
    }

    /// A replaced store that may come back keeps its place until the one after it has the log. An odd number of voters
    /// loses nothing by that: without one of them the group needs as many of the others.
    func keepsPlace(_ member: GroupDescriptor.Member, _ replica: Replica, after intention: GroupDescriptor) -> Bool {
        guard topology.isEnabled(.returningStores), member.role == .voter, survivors.lostStores[member.store] == nil,
            topology.isReplaced(member.store, of: member.node), !topology.isRetired(member.store, of: member.node),
            let successor = intention.member(member.node), successor.since == member.since,
            replica.descriptor.members.count(where: { $0.role == .voter }) % 2 == 1
        else { return false }
        return peers[member.node]?.store != successor.store || !hasCaughtUp(member.node, replica)
    }

    static let storeLookInterval = Interval.seconds(1)
    /// Longer than it takes to notice that a node is silent.
    private static let storeDoubt = Interval.seconds(2)
    /// Queues named by one command.
    private static let storeLookBatch = 4_096

    /// While stores that were replaced are welcome back: tells the metadata which queues go on without them, and
    /// notices when one that is here is not needed any more.
    func runStoreLook() {
        guard stores.nextLook <= now else { return }
        let returning = topology.returningStores
        for peer in peerNodes {
            considerForeign(peer)
            considerStore(of: peer)
        }
        let isAnyDoubted = peerNodes.contains { (peers[$0]?.storeDoubtedUntil ?? .zero) > now }
        let isOver = returning.isEmpty && !isAnyBack && !isAnyDoubted
        stores.nextLook = isOver ? .distantFuture : now + Shard.storeLookInterval
        for (store, queues) in returning {
            let left = queues.filter { hasLeft(store, GroupID($0)) }.sorted()
            for start in stride(from: 0, to: left.count, by: Shard.storeLookBatch) {
                let batch = Array(left[start..<min(start + Shard.storeLookBatch, left.count)])
                _ = propose(.storeLeft(store, queues: batch), now: now)
            }
        }
        if let metadata = replicas[.topology] { considerMembers(metadata) }
    }

    /// Whether some node is on a data directory in whose place another has come.
    private var isAnyBack: Bool {
        peerNodes.contains { peer in
            guard let state = peers[peer], state.isLinked, !state.isForeign, let store = state.store else {
                return false
            }
            return isReplaced(store, of: peer)
        }
    }

    /// Whether a group that this node leads consists of others, and whoever came in the directory's place votes.
    private func hasLeft(_ store: StoreID, _ group: GroupID) -> Bool {
        guard let replica = replicas[group], replica.isServing, !replica.isReconciling,
            replica.raft.configurationIndex <= replica.raft.commit
        else { return false }
        let owner = topology.owner(of: store)
        return replica.descriptor.members.allSatisfy { member in
            member.store != store && (member.role == .voter || owner != nil && member.node != owner)
        }
    }

    /// The node whose data directory this one is, as far as it says so itself; nil for one that belongs to nobody yet.
    package var storeOwner: NodeID? {
        let members = configurations(of: .topology).flatMap(\.descriptor.members) + founders
        return topology.owner(of: store) ?? members.first { $0.store == store }?.node
    }

    // MARK: Older copies

    /// A peer's heartbeat said how far its log is durable.
    package func heard(_ identity: PeerIdentity, frame: UInt64) {
        stores.memory.heard(identity, frame: frame)
        noteFrame(frame, of: identity)
    }

    /// Whether the cluster looks after data directories. The metadata of a start may not be far enough yet to say so.
    private var watchesStores: Bool { topology.isEnabled(.returningStores) || stores.memory.isRemembering }

    /// What the next start of this node should know of other data directories; nothing before the cluster looks after
    /// them. A start that has no metadata yet passes on what it was told.
    package var knownStores: [StoreID: ProcessFrame] { watchesStores ? stores.memory.known : [:] }

    /// Takes over what an earlier start knew. It may be newer than the histories, which are written only with entries.
    package func remember(_ known: [StoreID: ProcessFrame]) {
        stores.memory.remember(known)
        for (store, last) in known {
            _ = stores.histories.known.note(frame: last.frame, of: last.incarnation, on: store)
        }
    }

    /// A process says that an operator has accepted its data directory as it is.
    package func accepted(_ identity: PeerIdentity) {
        // The metadata hear of it, too, before the next start comes.
        stores.histories.suspects = stores.histories.suspects.filter { $0.store != identity.store }
        if stores.memory.accept(identity) {
            stores.nextReaches = min(stores.nextReaches, now + Shard.storeLookInterval)
        }
    }

    /// Judges a node before it is linked.
    ///
    /// - Parameters:
    ///   - found: what it found in its data directory when it started; nil for an older release.
    ///   - level: what its release knows.
    package func verdict(
        on identity: PeerIdentity, found: StoreMark?, knowing level: FeatureLevel = .first
    ) -> StoreVerdict {
        guard watchesStores else { return .welcome }
        if let known = stores.memory.reach(of: identity.store)?.incarnation, known > identity.incarnation {
            return .isOutrun(by: known)
        }
        guard stores.memory.hasGoneBack(identity, found: found) || isBehindRecord(identity, found) else {
            return .welcome
        }
        // What it had acknowledged counts no more, nor does what is still on its way from then.
        peers[identity.node]?.isOverruled = true
        for replica in allReplicas where replica.isLeader { replica.raft.peerRestarted(identity.node) }
        if level >= ClusterFeature.storeHistories.level && !stores.memory.isKnownToHaveForgotten(identity) {
            stores.histories.suspects = stores.histories.suspects.filter { $0.node != identity.node }.union([identity])
            return .awaitsHistory
        }
        return canReplace(identity.node) ? .isReplaceable : .isOlder
    }

    /// Whether the metadata have a leader and a majority that this node reaches without a peer.
    func hasMetadataMajority(without peer: NodeID) -> Bool {
        replicas[.topology].map { hasMajority(in: $0, without: peer) } ?? false
    }

    /// Whether a peer may be emptied: every group that it votes in has a leader and a majority without it. Otherwise a
    /// second node could be emptied while the first is still being refilled. Queues with one or two voters never have
    /// such a majority, and do not count.
    func canReplace(_ peer: NodeID) -> Bool {
        hasMetadataMajority(without: peer)
            && allReplicas.allSatisfy { replica in
                let voters = replica.raft.configuration.voters
                return !voters.contains(peer) || voters.count <= replica.quorum
                    || hasMajority(in: replica, without: peer)
            }
    }

    private func hasMajority(in replica: Replica, without peer: NodeID) -> Bool {
        guard let leader = replica.knownLeader, leader != peer, reaches(leader) else { return false }
        let others = reachableVoters(of: replica).filter { voter in
            voter != peer && hasAdmitted(voter) && (!replica.isLeader || hasCaughtUp(voter, replica))
        }
        return others.count + (replica.isVoter && replica.raft.mayVoteNow ? 1 : 0) >= replica.quorum
    }

    /// Whether the metadata know more of a directory than a later process found there.
    func isBehindRecord(_ identity: PeerIdentity, _ found: StoreMark?) -> Bool {
        guard let found, let known = topology.reach(of: identity.node), known.store == identity.store,
            known.incarnation < identity.incarnation
        else { return false }
        return found.frame < known.frame || found.incarnation < known.incarnation
    }

    /// A process lacks what an earlier one on its directory had acknowledged to this leader.
    func forgotAcknowledged(_ peer: NodeID) {
        guard let store = peers[peer]?.store, let process = peers[peer]?.process else { return }
        stores.memory.forgot(PeerIdentity(node: peer, store: store, incarnation: process))
        output.events.append(.wentBack(node: peer, store: store))
    }

    /// A process has less than it had itself: its machine was put back together with its memory.
    package func rewound(_ process: PeerIdentity) {
        guard watchesStores else { return }
        stores.memory.forgot(process)
        guard let peer = peers[process.node], peer.isLinked, !peer.isOverruled, peer.process == process.incarnation
        else { return }
        peers[process.node]?.isOverruled = true
        output.events.append(.wentBack(node: process.node, store: process.store))
    }

    /// This node's own data directory is an older copy of itself, and nobody knows whether the others are a majority:
    /// until the process ends, nothing that it says counts.
    package func holdBack(now: Instant) {
        self.now = now
        origin.isHeldBack = true
        for replica in allReplicas { holdBack(replica) }
    }

    func holdBack(_ replica: Replica) {
        guard !replica.isVolatile else { return }
        replica.raft.forbidVoting()
        // No commit makes good what the directory has forgotten.
        replica.doubtWatch.isWaiting = false
        copies.voteless.insert(replica.group)
        if replica.isLeader { step(replica) { $0.quorumLost(into: &$1) } }
    }

    private static let reachInterval = Interval.seconds(60)

    /// Leader of the topology: has the metadata remember from time to time how far the nodes' logs have come, for those
    /// who have not heard it.
    func runReaches() {
        guard stores.nextReaches <= now else { return }
        stores.nextReaches = now + Shard.reachInterval
        guard topology.isEnabled(.returningStores), replicas[.topology]?.isServing ?? false else { return }
        let reaches = peerNodes.compactMap { peer -> StoreReach? in
            // A process that was not let in may have been heard, and says nothing of what was there before it.
            guard let store = topology.store(of: peer), let (incarnation, frame) = stores.memory.reach(of: store),
                peers[peer]?.process == incarnation, !stores.histories.suspects.contains(where: { $0.store == store }),
                !stores.memory.isKnownToHaveForgotten(PeerIdentity(node: peer, store: store, incarnation: incarnation))
            else { return nil }
            let reach = StoreReach(node: peer, store: store, incarnation: incarnation, frame: frame)
            return topology.reach(of: peer) == reach ? nil : reach
        }
        if !reaches.isEmpty { _ = propose(.storesReached(reaches), now: now) }
    }
}
