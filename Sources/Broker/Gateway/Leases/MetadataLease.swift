package import Primitives

/// One node's part in the protocol that keeps nodes with stale metadata from using deleted queues or old routes.
///
/// A *barrier* is a metadata change that deletes a replicated queue, or adds a route to one. A grantor *clears* a
/// barrier when the holders of its grants have applied it or their grants have expired; it *skips* the latter. A
/// barrier is *fenced* when a majority has cleared it.
///
/// **Invariant:** if `fencedThrough` of any node has reached the index of a barrier, every node whose `expiry` is in
/// the future has applied that barrier. <doc:Leases> explains why.
package struct MetadataLease {
    /// The maximum grant duration. A restarted grantor relies on it, so it is part of the protocol and not a setting.
    package static let longestDuration = Interval.seconds(2)
    /// Four renewal ticks.
    private static let shortestDuration = Interval.milliseconds(400)

    /// How long the grantor assumes that a grant lasts, because clocks run at slightly different rates.
    private static func assumedDuration(_ duration: Interval = longestDuration) -> Interval { duration + duration / 20 }

    private struct Grant {
        var expiry: Instant
        var barrier: LogIndex
        var skipped: LogIndex
    }

    private struct Peer {
        var applied = LogIndex.zero
        var cleared = LogIndex.zero
        var suspectsThisNode = false
        var unansweredRequest: LeaseMessage.RequestID?
        /// When this node's grants to the peer end.
        var grantedUntil: Instant
        /// The last barrier that this node may have cleared without the peer's report.
        var skipped = LogIndex.zero
        /// When this node sent the last request that the peer has answered.
        var answeredRequest = Instant.zero
        /// When the peer's last usable grant to this node ends.
        var heldUntil = Instant.zero
        /// The oldest and the newest of the peer's grants whose barriers this node has not applied.
        var waitingGrants: [Grant] = []
    }

    /// A barrier that some holder of an earlier grant may not have applied.
    private struct OpenBarrier {
        /// The barrier is one of the entries after `previous`, up to `index`.
        var previous: LogIndex
        var index: LogIndex
        var earlierGrants: [NodeID: Instant]
        /// Until then, a live holder is awaited even without a grant, because skipping it would fail its publishes.
        var awaitedUntil: Instant
    }

    private let node: NodeID
    private let incarnation: Incarnation
    /// The state of a peer that this process has not heard from. An earlier process may have given it a grant.
    private var defaultPeer: Peer
    /// The duration of this node's leases while grants arrive promptly. After a crash, a new binding waits this long.
    package let baseDuration: Interval
    private var firstRequest: Instant?
    private var isReleased = false
    private var peers: [NodeID: Peer] = [:]
    private var openBarriers = Ring<OpenBarrier>()
    /// The last barrier. It is nil until the metadata is current, and this node grants nothing until then.
    private var barrier: LogIndex?
    /// When this node's grant to itself ends. It is finite only while a change of the grantors is pending.
    private var ownGrantEnd = Instant.distantFuture
    private var lastAdvance = Instant.zero
    /// The nodes whose grants count.
    package private(set) var grantors: [NodeID] = []
    package private(set) var applied = LogIndex.zero
    /// How far all event loops of this node have applied the metadata.
    package var appliedByAllLoops = LogIndex.zero
    /// The last barrier that may have been fenced before this node had applied it.
    package private(set) var skippedThrough = LogIndex.zero

    package init(node: NodeID, incarnation: Incarnation, failureTimeout: Interval, now: Instant) {
        self.node = node
        self.incarnation = incarnation
        baseDuration = min(max(failureTimeout * 2, MetadataLease.shortestDuration), MetadataLease.longestDuration)
        defaultPeer = Peer(grantedUntil: now + MetadataLease.assumedDuration())
    }

    // MARK: Inputs

    /// Adds non-voting nodes, which may hold a grant from an earlier process of this node.
    package mutating func addHolders(_ holders: [NodeID]) {
        for holder in holders where peers[holder] == nil { peers[holder] = defaultPeer }
    }

    /// Makes the next barrier outlast the leases that former grantors have given. Call it before applying their change.
    package mutating func inheritGrants(now: Instant) {
        for holder in Array(peers.keys) { peers[holder]?.grantedUntil = now + MetadataLease.assumedDuration() }
    }

    /// Gives up the lease permanently, so that no barrier waits for a stopping node. The next request announces this.
    package mutating func release() { isReleased = true }

    /// Suspends grants while the log holds an unapplied change of the grantors. The change may commit without this
    /// node's knowledge, and a majority after a further change need not overlap a majority of the current grantors.
    package mutating func setChangePending(_ isPending: Bool) {
        ownGrantEnd = isPending ? min(ownGrantEnd, lastAdvance + baseDuration) : .distantFuture
    }

    /// Records that the node has applied more of the metadata.
    ///
    /// - Parameters:
    ///   - hasBarrier: whether the new entries may have deleted a replicated queue, or added a route to one.
    ///   - isCurrent: whether the metadata includes everything that earlier processes of this node had applied.
    package mutating func apply(
        through index: LogIndex, hasBarrier: Bool, grantors: [NodeID], isCurrent: Bool, now: Instant
    ) {
        for other in grantors where other != node && peers[other] == nil { peers[other] = defaultPeer }
        if barrier == nil ? isCurrent : hasBarrier || grantors != self.grantors {
            openBarriers.append(
                OpenBarrier(
                    previous: barrier == nil ? .zero : applied, index: index,
                    earlierGrants: peers.mapValues(\.grantedUntil),
                    awaitedUntil: now + MetadataLease.assumedDuration()))
            // An earlier process may have skipped any node.
            if barrier == nil { for holder in Array(peers.keys) { peers[holder]?.skipped = index } }
            defaultPeer.skipped = index
            barrier = index
        }
        // New grantors do not know which nodes the former grantors have skipped.
        if grantors != self.grantors { skippedThrough = index }
        self.grantors = grantors
        applied = index
    }

    package mutating func receive(_ message: LeaseMessage, from sender: NodeID, now: Instant) {
        var peer = peers[sender] ?? defaultPeer
        switch message {
        case .request(let requestID, let applied, let cleared, let suspectsReceiver):
            peer.unansweredRequest = requestID
            // The peer has restarted after releasing its lease, so barriers were cleared without its new process.
            if applied < peer.applied { peer.skipped = barrier ?? .zero }
            peer.applied = applied
            peer.cleared = cleared
            peer.suspectsThisNode = suspectsReceiver
        case .grant(let requestID, let barrier, let skipped):
            guard requestID.incarnation == incarnation, requestID.time <= now else { return }
            if peer.waitingGrants.count == 2 { peer.waitingGrants.removeLast() }
            peer.waitingGrants.append(
                Grant(expiry: requestID.time + requestID.duration, barrier: barrier, skipped: skipped))
            peer.answeredRequest = max(peer.answeredRequest, requestID.time)
        }
        peers[sender] = peer
    }

    /// Acts on the inputs and on the time that has passed, and returns the grants to send.
    ///
    /// - Parameter isServing: whether a peer is up and may have clients.
    package mutating func advance(
        now: Instant, isServing: (NodeID) -> Bool = { _ in false }
    ) -> [(to: NodeID, message: LeaseMessage)] {
        lastAdvance = now
        var grants: [(to: NodeID, message: LeaseMessage)] = []
        for (other, var peer) in peers.sorted(by: { $0.key < $1.key }) {
            for grant in peer.waitingGrants where grant.barrier <= applied {
                peer.heldUntil = max(peer.heldUntil, grant.expiry)
                skippedThrough = max(skippedThrough, grant.skipped)
            }
            peer.waitingGrants.removeAll { $0.barrier <= applied || $0.expiry <= now }
            if let barrier, ownGrantEnd == .distantFuture, let requestID = peer.unansweredRequest.take() {
                recordGrant(to: other, &peer, until: now + MetadataLease.assumedDuration(requestID.duration))
                grants.append((other, .grant(requestID, barrier: barrier, skipped: peer.skipped)))
            }
            peers[other] = peer
        }
        while let first = openBarriers.first {
            let lagging = laggingHolders(first)
            guard lagging.allSatisfy({ $1 <= now && (first.awaitedUntil <= now || !isServing($0)) }) else { break }
            for (holder, peer) in peers where peer.applied < first.index {
                peers[holder]?.skipped = max(peer.skipped, first.index)
            }
            openBarriers.popFirst()
        }
        return grants
    }

    /// Each barrier that the holder has not reported either waits for the new grant too, or is marked as skipped.
    private mutating func recordGrant(to holder: NodeID, _ peer: inout Peer, until end: Instant) {
        peer.grantedUntil = max(peer.grantedUntil, end)
        for position in 0..<openBarriers.count where openBarriers[position].index > peer.applied {
            if end <= openBarriers[position].awaitedUntil {
                let earlier = openBarriers[position].earlierGrants[holder] ?? .zero
                openBarriers[position].earlierGrants[holder] = max(earlier, end)
            } else {
                peer.skipped = max(peer.skipped, openBarriers[position].index)
            }
        }
    }

    /// The holders that have not reported a barrier, with the ends of their grants.
    private func laggingHolders(_ open: OpenBarrier) -> [NodeID: Instant] {
        open.earlierGrants.filter { peers[$0.key]?.applied ?? .zero < open.index }
    }

    // MARK: Results

    /// When the last grant that keeps the oldest barrier open expires.
    package var nextClearing: Instant? { openBarriers.first.flatMap { laggingHolders($0).values.max() } }

    package mutating func request(suspectsReceiver: Bool, now: Instant) -> LeaseMessage {
        let first = firstRequest ?? now
        firstRequest = first
        // On a slow or congested peer link, a lease of `baseDuration` would expire before the next grant arrives.
        let age = now - max(reachedByMajority(localValue: now, \.answeredRequest) ?? now, first)
        let duration = isReleased ? .zero : min(max(baseDuration, age * 2), MetadataLease.longestDuration)
        // A released node reports the maximum index, so no barrier waits for it.
        return .request(
            LeaseMessage.RequestID(incarnation: incarnation, time: now, duration: duration),
            applied: isReleased ? LogIndex(.max) : appliedByAllLoops, cleared: cleared,
            suspectsReceiver: suspectsReceiver)
    }

    /// Every node that holds a grant of this node has applied all barriers up to this index.
    package var cleared: LogIndex {
        barrier == nil ? .zero : min(openBarriers.first?.previous ?? applied, appliedByAllLoops)
    }

    /// Until this time the node holds the grants of a majority.
    package var expiry: Instant {
        isReleased ? .zero : reachedByMajority(localValue: barrier == nil ? .zero : ownGrantEnd, \.heldUntil) ?? .zero
    }

    /// A majority has cleared all barriers up to this index.
    package var fencedThrough: LogIndex { reachedByMajority(localValue: cleared, \.cleared) ?? .zero }

    package func isSuspected(by other: NodeID) -> Bool { peers[other]?.suspectsThisNode ?? false }

    private func reachedByMajority<Value: Comparable>(localValue: Value, _ value: (Peer) -> Value) -> Value? {
        let values = grantors.map { $0 == node ? localValue : value(peers[$0] ?? defaultPeer) }.sorted(by: >)
        return values.isEmpty ? nil : values[majority(of: values.count) - 1]
    }
}
