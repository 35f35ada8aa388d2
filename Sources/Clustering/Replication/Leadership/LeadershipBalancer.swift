package import Primitives
import Raft
import Topology

/// Transfers leaderships while the node keeps running: away from a draining node, back to a queue's preferred leader,
/// and to voters with better connectivity or a faster disk.
package final class LeadershipBalancer {
    private static let transferRetryDelay = Interval.seconds(1)
    /// A preferred leader may lag by this many entries and still take over. It receives them during the transfer.
    private static let lagLimit: UInt64 = 64
    /// The maximum bytes of committed entries that a preferred leader may lack. Clients wait while it stores them.
    private static let lagBytesLimit = 2 * ShardConfiguration.deferredBytesLimit
    private static let reviewInterval = Interval.milliseconds(500)
    /// A node is not ready once a partial partition has cut it off from a queue's leader for this long.
    private static let partitionTimeout = Interval.seconds(5)
    /// The number of replicas that are sampled for the effects of a partition, which affects most queues alike.
    private static let partitionSample = 4_096

    private unowned let shard: Shard
    private var preferredTransfers = PreferredLeaderTransfers()
    /// For each node that was paused or partitioned, the earliest time at which it gets its leaderships back.
    private var earliestReturn = NodeMap<Instant>()
    private var claims = LeadershipClaims()
    private var groupsToHandOver = Ring<GroupID>()
    /// The groups that a draining node has yet to scan for leaderships of idle replicas.
    private var unscannedGroups: ArraySlice<GroupID> = []
    /// The transfers whose elections are under way.
    private var transfers = ActiveCampaigns()
    private var transferCount = 0
    /// The `transferCount` at which each peer was last given a leadership.
    private var lastTurn = NodeMap<Int>()
    private var drainingPeers: Set<NodeID> = []
    /// Whether the node is being drained: it hands its leaderships over, and leads only if no other node can.
    package private(set) var isDraining = false

    init(_ shard: Shard) { self.shard = shard }

    var nextDeadline: Instant {
        let next = min(
            min(preferredTransfers.next, claims.next), min(shard.connectivity.nextReview, shard.connectivity.nextReport)
        )
        guard !groupsToHandOver.isEmpty || !unscannedGroups.isEmpty else { return next }
        return min(next, max(transfers.nextFreeSlot(below: shard.configuration.shardCampaignLimit), shard.now))
    }

    /// Returns due leaderships to their preferred leaders, or moves them to better connected voters.
    func runTimers() {
        continueDraining()
        if claims.next <= shard.now { renewClaims() }
        while let peer = preferredTransfers.popNode(due: shard.now) {
            guard earliestReturn[peer] ?? .zero <= shard.now else { continue }
            guard !preferredTransfers.isBusy else {
                preferredTransfers.retry(peer, at: shard.now + Self.transferRetryDelay)
                continue
            }
            shard.idle.record(.leadershipReturnDue(peer))
            let preferringReplicas = shard.idle.inUse.filter { isPreferred(peer, by: $0) }
            let due = preferringReplicas.filter { canTransferNow($0, for: peer) }
            preferredTransfers.add(due.map(\.group), now: shard.now)
            // Retry later for the groups in which the preferred leader is still replaying or catching up.
            if due.count < preferringReplicas.count {
                preferredTransfers.retry(peer, at: shard.now + Self.transferRetryDelay)
            }
        }
        if shard.connectivity.nextReport <= shard.now { updateConnectivity() }
        checkConnectivity()
        let pause = ShardConfiguration.leaderReturnInterval
        for group in preferredTransfers.takeGroups(due: shard.now, pause: pause, underWay: transfers.count) {
            guard let replica = shard.replicas[group] else { continue }
            shard.idle.wake(replica)
            if let voter = betterConnectedVoter(of: replica) {
                transfer(replica, to: voter)
            } else {
                returnLeadership(of: replica)
            }
            // Count the transfer against the concurrency limit even after it times out: a busy target may need longer.
            if let end = replica.leadership?.transferEndsAt {
                transfers.begin(group, until: end + Self.transferRetryDelay)
            }
        }
    }

    // MARK: Transfers

    /// Whether a follower has reported that it could lead at once: it may vote, and has nothing to repair or replay.
    private func mayLead(_ follower: NodeID, _ replica: Replica) -> Bool {
        replica.raft.progress(of: follower)?.mayLead ?? false
    }

    /// Returns the best voter to take over. Prefers voters that stay, then caught-up ones, then better connectivity.
    /// Equally good voters take turns, so that a node's leaderships spread.
    ///
    /// - Parameter target: the group's future members, if only they may be chosen.
    func bestSuccessor(of replica: Replica, among target: GroupDescriptor? = nil) -> NodeID? {
        let candidates = shard.reachableVoters(of: replica).filter { voter in
            mayLead(voter, replica) && target.map { $0.member(voter) != nil } ?? true
        }
        func merit(_ voter: NodeID) -> (Int, Int, Int, LogIndex) {
            let isCaughtUp = shard.memberProgress.hasCaughtUp(voter, replica)
            return (
                drainingPeers.contains(voter) ? 0 : 1, isCaughtUp ? 1 : 0,
                shard.connectivity.extraReachableNodes(of: voter),
                isCaughtUp ? .zero : replica.match(of: voter)
            )
        }
        guard let best = candidates.map(merit).max(by: <) else { return nil }
        let equals = candidates.filter { merit($0) == best }
        // Each shard begins with another voter.
        let first = shard.number % equals.count
        return (equals[first...] + equals[..<first]).min { lastTurn[$0] ?? 0 < lastTurn[$1] ?? 0 }
    }

    /// Starts to transfer a leadership. The replica keeps leading if the transfer times out.
    func transfer(_ replica: Replica, to successor: NodeID) {
        invariant(replica.isLeader && successor != shard.node, "only a leader transfers, and only to another node")
        guard replica.leadership?.transferEndsAt == nil else { return }
        transferCount += 1
        lastTurn[successor] = transferCount
        replica.leadership?.transferEndsAt = shard.now + ShardConfiguration.transferLimit
        shard.step(replica) { _ = $0.transfer(to: successor, into: &$1) }
        shard.activate(replica)
    }

    func abortIfTimedOut(_ replica: Replica) {
        guard let end = replica.leadership?.transferEndsAt else { return }
        shard.scheduleSweep(replica)
        guard shard.now >= end else { return }
        replica.leadership?.transferEndsAt = nil
        if let target = replica.raft.transferTarget, isPreferred(target, by: replica) {
            scheduleLeadershipReturn(of: target)
        }
        replica.abortTransfer()
        shard.enqueue(replica)
    }

    /// Transfers a leadership if the followers have stored all entries and only the leader's disk is stalled. If all
    /// disks are equally slow, the leadership stays.
    func handOverIfDiskLags(_ replica: Replica) {
        guard replica.isServing, replica.leadership?.transferEndsAt == nil, !replica.raft.hasUncommitted,
            replica.raft.durableIndex < replica.raft.commit,
            shard.barriers.oldestAge(at: shard.now) >= shard.configuration.stallLimit,
            let successor = bestSuccessor(of: replica), shard.connectivity.extraReachableNodes(of: successor) >= 0
        else { return }
        transfer(replica, to: successor)
    }

    // MARK: Draining

    /// Hands over every leadership until `revive`. The caller repeats this until `ledGroups` is 0 or it gives up.
    package func handOver() {
        isDraining = true
        shard.counts.drainBegan()
        shard.workers.enqueue(.handOver)
        claims.isSuspended = true
        guard groupsToHandOver.isEmpty else { return }
        if unscannedGroups.isEmpty && !shard.idle.isEmpty { unscannedGroups = shard.groups[...] }
        let led = shard.idle.inUse.filter(\.isLeader)
        for replica in led.filter(\.hasClients) + led.filter({ !$0.hasClients }) {
            groupsToHandOver.append(replica.group)
        }
        continueDraining()
    }

    /// Starts further transfers. Each is an election, so only a limited number run at a time.
    private func continueDraining() {
        transfers.expire(now: shard.now)
        while !groupsToHandOver.isEmpty, transfers.count < shard.configuration.shardCampaignLimit {
            guard let group = groupsToHandOver.popFirst(), let replica = shard.replicas[group], replica.isLeader else {
                continue
            }
            drain(replica)
        }
        var visits = 0
        while !unscannedGroups.isEmpty, visits < shard.configuration.sweepLimit,
            transfers.count < shard.configuration.shardCampaignLimit
        {
            visits += 1
            guard let group = unscannedGroups.popFirst(), let replica = shard.replicas[group] else { continue }
            if replica.isLeader && !shard.reachableVoters(of: replica).isEmpty { drain(replica) }
        }
    }

    private func drain(_ replica: Replica) {
        handOver(replica)
        if let end = replica.leadership?.transferEndsAt { transfers.begin(replica.group, until: end) }
    }

    func handOver(_ replica: Replica) {
        shard.idle.wake(replica)
        let successor = isDraining ? bestSuccessor(of: replica) : nil
        let isWaiting = isDraining && successor == nil && !shard.reachableVoters(of: replica).isEmpty
        replica.leadership?.awaitsSuccessor = isWaiting
        if isWaiting { shard.scheduleSweep(replica) }
        if let successor { transfer(replica, to: successor) }
    }

    /// Records whether a peer is drained or stopping, so that no leadership returns to it.
    func set(_ peer: NodeID, isDraining: Bool) {
        guard drainingPeers.contains(peer) != isDraining else { return }
        drainingPeers.formSymmetricDifference([peer])
        shard.workers.enqueue(.task { $0.balancer.set(peer, isDraining: isDraining) })
    }

    /// Ends the draining. The leaderships stay where they are until `reclaimLeaderships`.
    package func revive() {
        guard isDraining else { return }
        isDraining = false
        groupsToHandOver = Ring()
        unscannedGroups = []
        shard.workers.enqueue(.revive)
        shard.idle.broadcast(.campaignsAllowed)
    }

    package var ledGroups: Int { shard.workers.sum { $0.allReplicas.count { $0.isLeader && !$0.isSoleVoter } } }

    /// Whether a draining node has leaderships left. With many replicas, it checks the digests instead of counting.
    package var hasLeadershipsToHandOver: Bool {
        guard shard.workers.fromAll(\.idle.isEnabled).contains(true) else { return ledGroups > 0 }
        return shard.peerNodes.contains { shard.leaders.digest(for: $0) != 0 }
    }

    // MARK: Preferred leaders

    /// Asks the other nodes to return this node's preferred leaderships, as they would after a restart.
    package func reclaimLeaderships() {
        claims.isSuspended = false
        shard.workers.enqueue(.task { $0.balancer.claims.isSuspended = false })
        requestLeaderships(from: shard.peerNodes)
    }

    /// Handles a group's new leader. If this node is the preferred leader but another won, it will ask for a transfer.
    /// The winner waits to be asked, because it cannot know whether this node is being drained.
    func leaderElected(_ replica: Replica) {
        transfers.end(replica.group)
        if isMisplaced(replica) {
            claims.add(replica.group, now: shard.now)
        } else if shard.idle.isEnabled {
            claims.remove(replica.group)
        }
    }

    /// Whether this node is the preferred leader of a queue that it does not lead.
    private func isMisplaced(_ replica: Replica) -> Bool {
        guard !replica.isLeader, replica.group != .topology else { return false }
        return shard.topology.queue(group: replica.group)?.preferredLeader == shard.node
            // Also check the preferred leader in the Raft configuration: just after a start, the metadata may be stale.
            || replica.descriptor.preferredLeader == shard.node
    }

    private func renewClaims() {
        var leaders: Set<NodeID> = []
        let next = shard.now + shard.configuration.leaderReturnDelay
        let hasCheckedAll = claims.renew(until: next, limit: shard.configuration.sweepLimit) { group in
            guard let replica = shard.replicas[group], let leader = replica.knownLeader, isMisplaced(replica) else {
                return false
            }
            leaders.insert(leader)
            return true
        }
        // Do not ask for leaderships while the disk lags, because this node would hand them over again.
        guard !claims.isSuspended, shard.barriers.oldestAge(at: shard.now) < ShardConfiguration.transferLimit else {
            return
        }
        requestLeaderships(from: hasCheckedAll ? leaders.sorted() : shard.peerNodes)
    }

    private func requestLeaderships(from peers: [NodeID]) {
        // Leaderships are requested with an empty leader announcement.
        for peer in peers where shard.isLinked(peer) {
            shard.peers.send(.leaderAnnouncement, group: .topology, to: peer) { _ in }
        }
    }

    /// Schedules the transfer of leaderships back to their preferred leader, after a delay for that node to settle.
    func scheduleLeadershipReturn(of peer: NodeID) {
        preferredTransfers.expect(peer, at: shard.now + shard.configuration.leaderReturnDelay)
    }

    /// Schedules the return of a peer's leaderships. A peer that was suspected without restarting waits longer, because
    /// its machine or network is likely to fail again soon.
    func nodeUp(_ peer: NodeID, isSameProcess: Bool) {
        scheduleLeadershipReturn(of: peer)
        guard isSameProcess else {
            earliestReturn[peer] = nil
            return
        }
        let time = shard.now + shard.configuration.leaderReturnDelay * 3
        earliestReturn[peer] = time
        preferredTransfers.expect(peer, at: time)
    }

    /// Transfers leaderships back to their preferred leader without the usual delay, at an operator's request.
    package func returnLeaderships(to peer: NodeID) {
        shard.workers.enqueue(.task { $0.balancer.returnLeaderships(to: peer) })
        earliestReturn[peer] = nil
        if peer != shard.node {
            preferredTransfers.expect(peer, at: shard.now)
        } else if !isDraining {
            claims.isSuspended = false
        }
    }

    /// Transfers one group to its preferred leader at an operator's request, if that node is ready.
    package func returnLeadership(of group: GroupID) {
        shard.workers.run(for: group) { host in
            host.replicas[group].map(host.idle.wake)
            guard let replica = host.replicas[group],
                let preferred = host.topology.queue(group: group)?.preferredLeader,
                host.balancer.canTransferNow(replica, for: preferred)
            else { return }
            host.balancer.transfer(replica, to: preferred)
        }
    }

    /// Transfers a group to its preferred leader, or tries again later if that node is not ready.
    func returnLeadership(of replica: Replica) {
        guard let preferred = shard.topology.queue(group: replica.group)?.preferredLeader else { return }
        if canTransferNow(replica, for: preferred) {
            transfer(replica, to: preferred)
        } else if isPreferred(preferred, by: replica) {
            preferredTransfers.retry(preferred, at: shard.now + Self.transferRetryDelay)
        }
    }

    /// Queues the transfer of a group that prefers `peer`, or tries again later if that node is not ready.
    func queueTransferToPreferred(of replica: Replica, to peer: NodeID) {
        // Check the Raft configuration first: it mirrors the metadata, and is much cheaper to read for every replica.
        guard replica.descriptor.preferredLeader == peer, isPreferred(peer, by: replica) else { return }
        guard canTransferNow(replica, for: peer) else {
            return preferredTransfers.retry(peer, at: shard.now + Self.transferRetryDelay)
        }
        preferredTransfers.add([replica.group], now: shard.now)
    }

    /// Whether this node leads a queue whose preferred leader is the given reachable voter.
    private func isPreferred(_ peer: NodeID, by replica: Replica) -> Bool {
        replica.isLeader && shard.topology.queue(group: replica.group)?.preferredLeader == peer
            && !drainingPeers.contains(peer) && shard.reachableVoters(of: replica).contains(peer)
    }

    /// Whether the preferred leader could take over at once, and is connected to at least as many nodes as this node.
    private func canTransferNow(_ replica: Replica, for peer: NodeID) -> Bool {
        guard replica.isServing, !replica.isReconciling, replica.leadership?.transferEndsAt == nil,
            isPreferred(peer, by: replica), mayLead(peer, replica),
            shard.connectivity.extraReachableNodes(of: peer) >= 0
        else { return false }
        let match = replica.match(of: peer)
        return match + Self.lagLimit >= replica.raft.lastIndex
            && replica.entryBytes(after: match, through: replica.raft.commit) <= Self.lagBytesLimit
    }

    // MARK: Connectivity

    /// Tells the peers if the set of reachable nodes has changed.
    ///
    /// - Parameter newLink: a peer that is told in any case.
    func updateConnectivity(newLink: NodeID? = nil) {
        let nodes = shard.peerNodes.filter(shard.reaches)
        let hasChanged = Set(nodes) != shard.connectivity.own
        let mayWait = shard.peers.isLargeCluster && shard.connectivity.own.isSubset(of: nodes)
        for peer in shard.connectivity.update(own: Set(nodes), now: shard.now) { scheduleLeadershipReturn(of: peer) }
        guard shard.isMain else { return }
        if hasChanged {
            let due = mayWait ? shard.now + Connectivity.reportDelay : shard.now
            shard.connectivity.nextReport = min(shard.connectivity.nextReport, due)
        }
        let notifiesAllPeers = shard.connectivity.nextReport <= shard.now
        if notifiesAllPeers { shard.connectivity.nextReport = .distantFuture }
        for peer in shard.peerNodes
        where (notifiesAllPeers || peer == newLink) && shard.isLinked(peer) {
            shard.peers.send(.reachableNodes, group: .topology, to: peer) { writer in
                for other in nodes { writer.write(other.rawValue) }
            }
        }
    }

    /// Whether all nodes reach each other, as far as they have reported.
    package var isFullyConnected: Bool {
        shard.peerNodes.allSatisfy { shard.reaches($0) && shard.connectivity.extraReachableNodes(of: $0) >= 0 }
    }

    func peerLinkDown(_ peer: NodeID) {
        drainingPeers.remove(peer)
        shard.connectivity.forget(peer)
        updateConnectivity()
    }

    func receive(reachableNodes content: Bytes, from peer: NodeID) throws(DecodingFailure) {
        let nodes = try Connectivity.decode(content)
        guard shard.isLinked(peer) else { return }
        shard.connectivity.report(nodes, by: peer)
        updateConnectivity()
    }

    /// Queues the leaderships that a better connected voter should take.
    private func checkConnectivity() {
        guard shard.connectivity.nextReview <= shard.now else { return }
        shard.connectivity.nextReview = shard.now + Self.reviewInterval
        guard !preferredTransfers.hasGroups else { return }
        shard.idle.record(.connectivityDiffers)
        preferredTransfers.add(
            shard.idle.inUse.filter { betterConnectedVoter(of: $0) != nil }.map(\.group), now: shard.now)
    }

    func checkConnectivity(of replica: Replica) {
        if betterConnectedVoter(of: replica) != nil { preferredTransfers.add([replica.group], now: shard.now) }
    }

    /// Returns a voter that could take over and has reached more nodes than this leader for `requiredStableTime`.
    private func betterConnectedVoter(of replica: Replica) -> NodeID? {
        guard replica.isServing, shard.connectivity.hasBetterPeer, let voter = bestSuccessor(of: replica) else {
            return nil
        }
        let betterNodes = shard.connectivity.betterPeers(for: Connectivity.requiredStableTime, now: shard.now)
        return betterNodes.contains(voter) ? voter : nil
    }

    /// The number of this shard's queues that a partial partition makes unavailable here: their leader is probably on a
    /// node that the peers can reach but this node cannot. With thousands of queues it is a lower bound.
    var partitionedQueues: Int {
        guard shard.campaigns.leaderlessGroups > 0,
            !shard.connectivity.betterPeers(for: Self.partitionTimeout, now: shard.now).isEmpty
        else { return 0 }
        let sample = shard.allReplicas.prefix(Self.partitionSample).filter(\.workFlags.isIdle)
        return (shard.idle.inUse + sample).count { replica in
            replica.knownLeader == nil && shard.isMajorityUp(replica) && !replica.peers.allSatisfy(shard.reaches)
        }
    }
}
