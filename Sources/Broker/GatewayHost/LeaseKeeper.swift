import Gateway
import Logging
import Loops
import NodeTypes
import Primitives
import Replication
import Topology

/// Runs a node's ``Gateway/MetadataLease`` on its shard, decides whether the node is in a minority, and tells the event
/// loops. `MetadataLease` defines the terms barrier and fenced.
final class LeaseKeeper {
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
    private let gateways: GatewayLoops
    private var lease: MetadataLease
    private var status = LeaseStatus(expiry: .zero, fencedThrough: .zero)
    private var needsAdvance = true
    /// Whether a replicated queue may have been deleted since the last tick ended.
    private var hasDeletion = false
    /// Whether a `NewRoute` has been applied since the last tick ended.
    private var hasNewRoute = false
    /// The routes that are not fenced yet, with their barriers.
    private var newRoutes: [NewRoute: LogIndex] = [:]
    /// The metadata index of the last snapshot, or of this node's start. Any route may have been added at it.
    private var snapshotIndex: LogIndex
    /// Sorted by barrier.
    private var routeWaiters: [RouteWaiter] = []
    private var nextRenewal = Instant.zero
    /// Until this time progress is reported at once, because a declaration may be waiting for it.
    private var urgentUntil: Instant
    private var reportedApplied = LogIndex.zero
    private var reportedCleared = LogIndex.zero
    private var lastTick: Instant
    private var timeWithoutMajority = Interval.zero
    private var isTimerSet = false
    private var isStopping = false

    init(_ shard: Shard, node: any BrokerNode, gateways: GatewayLoops) {
        self.shard = shard
        self.node = node
        self.gateways = gateways
        snapshotIndex = shard.topologyApplied
        lastTick = node.instant
        urgentUntil = lastTick + MetadataLease.longestDuration
        lease = MetadataLease(
            node: shard.node, incarnation: shard.incarnation, failureTimeout: shard.failureTimeout, now: lastTick)
        gateways.setLease(status)
    }

    func handle(_ event: GatewayEvent) {
        switch event {
        case .tick(let now):
            // Before the metadata is current, the node is still starting and has no clients.
            let isServing = !shard.isMetadataCurrent || isStopping || reachesMajority && now < status.expiry
            timeWithoutMajority = isServing ? .zero : timeWithoutMajority + min(now - lastTick, LeaseKeeper.longestTick)
            lastTick = now
            if status.expiry <= now { nextRenewal = now }
            let expired = routeWaiters.filter { $0.deadline <= now }
            routeWaiters.removeAll { $0.deadline <= now }
            for waiter in expired { waiter.answer(areRoutesFenced(through: waiter.barrier)) }
        case .liveness(.up): nextRenewal = .zero
        case .liveness(.suspected): urgentUntil = node.instant + MetadataLease.longestDuration
        case .topologyApplied(let applied):
            if applied.contains(where: { $0.changes.contains(where: \.mayDeleteReplicatedQueue) }) {
                hasDeletion = true
            }
            for route in applied.lazy.flatMap(\.changes).compactMap({ [shard] in NewRoute($0, in: shard.topology) }) {
                hasNewRoute = true
                if route.isAny {
                    snapshotIndex = shard.topologyApplied
                } else {
                    newRoutes[route] = shard.topologyApplied
                }
            }
        default: return
        }
        needsAdvance = true
    }

    func receive(_ payload: Bytes, from sender: NodeID) {
        do {
            lease.receive(try LeaseMessage(decoding: payload), from: sender, now: node.instant)
            needsAdvance = true
        } catch {
            gateways.main.logger.error("cannot decode a lease message: \(error)", metadata: ["node": "\(sender)"])
        }
    }

    /// Tells the other nodes to stop waiting for this node. Call it once the node has permanently stopped serving.
    func release() {
        isStopping = true
        lease.release()
        nextRenewal = .zero
        advance()
    }

    /// The barrier that must be fenced before a command that requests this route is answered.
    func barrier(of route: NewRoute) -> LogIndex { max(newRoutes[route] ?? .zero, snapshotIndex) }

    /// Answers true when every node that has a lease knows the routes up to `barrier`, or false after a timeout.
    func whenRoutesFenced(through barrier: LogIndex, _ answer: @escaping (Bool) -> Void) {
        guard !areRoutesFenced(through: barrier) else { return answer(true) }
        routeWaiters.insert(
            RouteWaiter(
                barrier: barrier, deadline: node.instant + gateways.main.configuration.fenceTimeout, answer: answer),
            at: routeWaiters.partitioningIndex { $0.barrier > barrier })
    }

    private func areRoutesFenced(through barrier: LogIndex) -> Bool {
        barrier <= status.fencedThrough || shard.metadataQueries.isAppliedByRunningPeers(barrier)
    }

    private func answerRouteWaiters() {
        let due = Array(routeWaiters.prefix { areRoutesFenced(through: $0.barrier) })
        routeWaiters.removeFirst(due.count)
        for waiter in due { waiter.answer(true) }
    }

    /// Ends a tick. Only at this point have the gateways been notified of everything that the shard has applied.
    func flushed() {
        if needsAdvance { advance() }
        if !routeWaiters.isEmpty { answerRouteWaiters() }
    }

    private func advance() {
        let now = node.instant
        if shard.topologyApplied != lease.applied { applyMetadataProgress(now: now) }
        needsAdvance = false
        lease.setChangePending(mayLoseQuorumOverlap && shard.hasUnappliedVoterChange)
        for (peer, grant) in lease.advance(now: now, isServing: { shard.states[$0] == .serving }) {
            send(grant, to: peer)
        }
        setTimer(now: now)
        renewIfDue(now: now)
        var next = LeaseStatus(
            fencedThrough: max(status.fencedThrough, lease.fencedThrough),
            isInMinority: timeWithoutMajority >= LeaseKeeper.minorityDelay)
        next.voters = shard.chosenVoters
        for peer in shard.peerNodes {
            if case let state = shard.states[peer], state != .serving { next.nodeStates[peer] = state }
        }
        next.expiry = lease.expiry
        next.skippedThrough = lease.skippedThrough
        guard next != status else { return }
        if next.fencedThrough != status.fencedThrough { newRoutes = newRoutes.filter { $1 > next.fencedThrough } }
        status = next
        gateways.setLease(next)
    }

    /// Clears a barrier as soon as the last grant ends, and not only at the following tick.
    private func setTimer(now: Instant) {
        guard !isTimerSet, let due = lease.nextClearing, due > now, due - now < LeaseKeeper.longestTick else { return }
        isTimerSet = true
        node.schedule(after: due - now) { [weak self] in
            self?.isTimerSet = false
            self?.needsAdvance = true
            self?.node.setNeedsFlush()
        }
    }

    /// Whether there are enough nodes for a majority of future voters not to overlap a majority of the current ones.
    private var mayLoseQuorumOverlap: Bool { shard.peerNodes.count > 2 }

    private func applyMetadataProgress(now: Instant) {
        lease.addHolders(shard.peerNodes)
        if mayLoseQuorumOverlap && !lease.grantors.isEmpty && lease.grantors != shard.metadataVoters {
            lease.inheritGrants(now: now)
            nextRenewal = now
        }
        let index = shard.topologyApplied
        lease.apply(
            through: index, hasBarrier: hasDeletion || hasNewRoute, grantors: shard.metadataVoters,
            isCurrent: shard.isMetadataCurrent, now: now)
        // A new route waits for the fence only if some node does not report applying it.
        if hasDeletion || hasNewRoute && !shard.balancer.isFullyConnected {
            urgentUntil = now + MetadataLease.longestDuration
        }
        hasDeletion = false
        hasNewRoute = false
        gateways.whenAllApplied { [weak self] in
            self?.lease.appliedByAllLoops = index
            self?.needsAdvance = true
        }
    }

    /// A node that suspects this one does not count, because its queues deliver nothing to this node's consumers.
    private var reachesMajority: Bool {
        let reachableGrantors = lease.grantors.count {
            $0 == shard.node || shard.reaches($0) && !lease.isSuspected(by: $0)
        }
        return reachableGrantors >= majority(of: lease.grantors.count)
    }

    private func renewIfDue(now: Instant) {
        let hasProgressed = lease.appliedByAllLoops != reportedApplied || lease.cleared != reportedCleared
        // A starting node needs no lease. Holding one would delay barriers for as long as it replays its log.
        guard shard.isMetadataCurrent, now >= nextRenewal || hasProgressed && now < urgentUntil else { return }
        nextRenewal = now + lease.baseDuration / 8
        reportedApplied = lease.appliedByAllLoops
        reportedCleared = lease.cleared
        // A learner asks only the voters, because the grants of other learners do not count.
        let asksAllPeers = shard.chosenVoters == nil || lease.grantors.contains(shard.node)
        for peer in asksAllPeers ? shard.peerNodes : lease.grantors {
            let request = lease.request(suspectsReceiver: !shard.isUp(peer), now: now)
            send(request, to: peer)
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
