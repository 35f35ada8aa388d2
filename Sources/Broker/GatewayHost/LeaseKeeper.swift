import Gateway
import Logging
import Primitives
import Replication
import Topology

/// Runs a node's ``Gateway/MetadataLease`` on its shard, decides whether the node is in a minority, and tells the
/// event loops.
final class LeaseKeeper {
    private static let renewalInterval = Interval.milliseconds(250)
    /// How long a node has to be without a majority before its clients are told. Elections end much sooner.
    private static let minorityDelay = Interval.seconds(3)
    /// A longer gap between ticks counts as this long, because a paused process could not hear its peers.
    private static let longestTick = Interval.milliseconds(200)

    private struct RouteWaiter {
        let barrier: LogIndex
        let deadline: Instant
        let answer: (Bool) -> Void
    }

    private let shard: Shard
    private unowned let node: any BrokerNode
    private let brokers: GatewayLoops
    private var lease: MetadataLease
    private var status = LeaseStatus(expiry: .zero, fencedThrough: .zero)
    private var hasWork = true
    /// Whether a replicated queue may have been deleted since the last tick ended.
    private var hasDeletion = false
    /// Whether a `NewRoute` has been applied since the last tick ended.
    private var hasNewRoute = false
    /// No later entry has added a route.
    private(set) var routeBarrier: LogIndex
    private var routeWaiters = Ring<RouteWaiter>()
    private var nextRenewal = Instant.zero
    /// Until this time progress is reported at once, because a declaration may be waiting for it.
    private var urgentUntil: Instant
    private var reportedApplied = LogIndex.zero
    private var reportedCleared = LogIndex.zero
    private var lastTick: Instant
    private var timeWithoutMajority = Interval.zero

    init(_ shard: Shard, node: any BrokerNode, brokers: GatewayLoops) {
        self.shard = shard
        self.node = node
        self.brokers = brokers
        routeBarrier = shard.topologyApplied
        lastTick = node.instant
        urgentUntil = lastTick + MetadataLease.duration
        lease = MetadataLease(node: shard.node, incarnation: shard.incarnation, now: lastTick)
        brokers.setLease(status)
    }

    func handle(_ event: GatewayEvent) {
        switch event {
        case .tick(let now):
            // Before the metadata is current, the node is still starting and has no clients.
            let isServing = !shard.isMetadataCurrent || reachesMajority && now < status.expiry
            timeWithoutMajority = isServing ? .zero : timeWithoutMajority + min(now - lastTick, LeaseKeeper.longestTick)
            lastTick = now
            if status.expiry <= now { nextRenewal = now }
        case .nodeUp: nextRenewal = .zero
        case .topologyApplied(let applied):
            if applied.contains(where: { $0.changes.contains(where: \.mayDeleteReplicatedQueue) }) {
                hasDeletion = true
            }
            if applied.contains(where: { $0.changes.contains { NewRoute($0, in: shard.topology) != nil } }) {
                hasNewRoute = true
                routeBarrier = shard.topologyApplied
            }
        default: return
        }
        hasWork = true
    }

    func receive(_ payload: Bytes, from sender: NodeID) {
        do {
            lease.receive(try LeaseMessage(decoding: payload), from: sender, now: node.instant)
            hasWork = true
        } catch {
            brokers.main.logger.error("cannot decode a lease message: \(error)", metadata: ["node": "\(sender)"])
        }
    }

    /// Answers true when every node that has a lease knows the routes up to `barrier`, or false after a timeout.
    func whenRoutesHold(through barrier: LogIndex, _ answer: @escaping (Bool) -> Void) {
        guard !routesHold(through: barrier) else { return answer(true) }
        routeWaiters.append(
            RouteWaiter(barrier: barrier, deadline: node.instant + LoopLease.fenceTimeout, answer: answer))
    }

    private func routesHold(through barrier: LogIndex) -> Bool {
        !shard.topology.isEnabled(.fencedDeletions) || barrier <= status.fencedThrough
            || shard.metadataQueries.isAppliedByRunningPeers(barrier)
    }

    private func answerRouteWaiters() {
        while let waiter = routeWaiters.first {
            let holds = routesHold(through: waiter.barrier)
            guard holds || waiter.deadline <= node.instant else { return }
            routeWaiters.popFirst()
            waiter.answer(holds)
        }
    }

    /// Ends a tick. Only at this point have the gateways been notified of everything that the shard has applied.
    func flushed() {
        if hasWork { advance() }
        if !routeWaiters.isEmpty { answerRouteWaiters() }
    }

    private func advance() {
        let now = node.instant
        if shard.topologyApplied != lease.applied { followMetadata(now: now) }
        hasWork = false
        lease.setChangePending(mayOutgrowGrantors && shard.hasUnappliedVoterChange)
        for (peer, grant) in lease.advance(now: now) { send(grant, to: peer) }
        var next = LeaseStatus(
            fencedThrough: lease.applied, isInMinority: timeWithoutMajority >= LeaseKeeper.minorityDelay)
        next.voters = shard.chosenVoters
        if shard.topology.isEnabled(.fencedDeletions) {
            renewIfDue(now: now)
            next.expiry = lease.expiry
            next.fencedThrough = max(status.fencedThrough, lease.fencedThrough)
        }
        guard next != status else { return }
        status = next
        brokers.setLease(next)
    }

    /// Whether there are enough nodes for a majority of later voters to bypass a majority of the present ones.
    private var mayOutgrowGrantors: Bool { shard.peerNodes.count > 2 }

    private func followMetadata(now: Instant) {
        lease.addHolders(shard.peerNodes)
        if mayOutgrowGrantors && !lease.grantors.isEmpty && lease.grantors != shard.metadataVoters {
            lease.inheritGrants(now: now)
            nextRenewal = now
        }
        let index = shard.topologyApplied
        lease.apply(
            through: index, hasBarrier: hasDeletion || hasNewRoute, grantors: shard.metadataVoters,
            isCurrent: shard.isMetadataCurrent
        )
        // A new route waits for the fence only if some node does not report it.
        if hasDeletion || hasNewRoute && !shard.balancer.isFullyConnected {
            urgentUntil = now + MetadataLease.duration
        }
        hasDeletion = false
        hasNewRoute = false
        brokers.whenAllApplied { [weak self] in
            self?.lease.appliedByAllLoops = index
            self?.hasWork = true
        }
    }

    /// A node that suspects this one does not count, because its queues deliver nothing to this node's consumers.
    private var reachesMajority: Bool {
        let reached = lease.grantors.count {
            $0 == shard.node || shard.isUp($0) && shard.isLinked($0) && !lease.isSuspected(by: $0)
        }
        return reached > lease.grantors.count / 2
    }

    private func renewIfDue(now: Instant) {
        let hasProgressed = lease.appliedByAllLoops != reportedApplied || lease.cleared != reportedCleared
        guard now >= nextRenewal || hasProgressed && now < urgentUntil else { return }
        nextRenewal = now + LeaseKeeper.renewalInterval
        reportedApplied = lease.appliedByAllLoops
        reportedCleared = lease.cleared
        // A learner asks only the voters, because the grants of other learners do not count.
        let tellsAll = shard.chosenVoters == nil || lease.grantors.contains(shard.node)
        for peer in tellsAll ? shard.peerNodes : lease.grantors {
            send(lease.request(suspectsReceiver: !shard.isUp(peer), now: now), to: peer)
        }
    }

    private func send(_ message: LeaseMessage, to peer: NodeID) {
        guard shard.isLinked(peer) else { return }
        shard.sendToGateway(of: peer, loop: 0, message.encoded())
        node.setNeedsFlush()
    }
}

extension TopologyChange {
    fileprivate var mayDeleteReplicatedQueue: Bool {
        switch self {
        case .queueDeleted(let record): !record.isTransient
        case .replaced: true
        default: false
        }
    }
}
