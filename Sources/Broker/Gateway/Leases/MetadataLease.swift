package import Primitives

/// One node's part in the protocol that keeps nodes with stale metadata from using deleted queues or old routes.
///
/// **Invariant:** if `fencedThrough` of any node has reached the index of a barrier, every node whose `expiry` is in
/// the future has applied that barrier. <doc:Leases> explains why.
package struct MetadataLease {
    /// How long a grant lasts. Both sides rely on it, so it is part of the protocol and not a setting.
    package static let duration = Interval.seconds(2)
    /// How long the granting node assumes that it lasts, because clocks run at slightly different rates.
    private static let assumedDuration = Interval.milliseconds(2_100)

    private struct Grant {
        var expiry: Instant
        var barrier: LogIndex
    }

    private struct Peer {
        var applied = LogIndex.zero
        var cleared = LogIndex.zero
        var suspectsThisNode = false
        var unansweredRequest: LeaseMessage.Stamp?
        /// When this node's last grant to the peer ends.
        var grantedUntil: Instant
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
    }

    private let node: NodeID
    private let incarnation: Incarnation
    /// The state of a peer that this process has not heard from. An earlier process may have given it a grant.
    private let unheardPeer: Peer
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

    package init(node: NodeID, incarnation: Incarnation, now: Instant) {
        self.node = node
        self.incarnation = incarnation
        unheardPeer = Peer(grantedUntil: now + MetadataLease.assumedDuration)
    }

    // MARK: Inputs

    /// Names the nodes that may hold a grant of an earlier process, although they grant nothing themselves.
    package mutating func addHolders(_ holders: [NodeID]) {
        for holder in holders where peers[holder] == nil { peers[holder] = unheardPeer }
    }

    /// Makes the next barrier outlast the leases that former grantors have given. Call it before applying their change.
    package mutating func inheritGrants(now: Instant) {
        for holder in Array(peers.keys) { peers[holder]?.grantedUntil = now + MetadataLease.assumedDuration }
    }

    /// Suspends grants while the log holds an unapplied change of the grantors. It may be committed without this node's
    /// knowledge, and a majority after the following change need not overlap with one of the present grantors.
    package mutating func setChangePending(_ isPending: Bool) {
        ownGrantEnd = isPending ? min(ownGrantEnd, lastAdvance + MetadataLease.duration) : .distantFuture
    }

    /// Records that the node has applied more of the metadata.
    ///
    /// - Parameters:
    ///   - hasBarrier: whether the new entries may have deleted a replicated queue, or added a route to one.
    ///   - isCurrent: whether the metadata includes everything that earlier processes of this node had applied.
    package mutating func apply(through index: LogIndex, hasBarrier: Bool, grantors: [NodeID], isCurrent: Bool) {
        for other in grantors where other != node && peers[other] == nil { peers[other] = unheardPeer }
        if barrier == nil ? isCurrent : hasBarrier || grantors != self.grantors {
            openBarriers.append(
                OpenBarrier(
                    previous: barrier == nil ? .zero : applied, index: index,
                    earlierGrants: peers.mapValues(\.grantedUntil)))
            barrier = index
        }
        self.grantors = grantors
        applied = index
    }

    package mutating func receive(_ message: LeaseMessage, from sender: NodeID, now: Instant) {
        var peer = peers[sender] ?? unheardPeer
        switch message {
        case .request(let stamp, let applied, let cleared, let suspectsReceiver):
            peer.unansweredRequest = stamp
            peer.applied = applied
            peer.cleared = cleared
            peer.suspectsThisNode = suspectsReceiver
        case .grant(let stamp, let barrier):
            guard stamp.incarnation == incarnation, stamp.time <= now else { return }
            if peer.waitingGrants.count == 2 { peer.waitingGrants.removeLast() }
            peer.waitingGrants.append(Grant(expiry: stamp.time + MetadataLease.duration, barrier: barrier))
        }
        peers[sender] = peer
    }

    /// Acts on the inputs and on the time that has passed, and returns the grants to send.
    package mutating func advance(now: Instant) -> [(to: NodeID, message: LeaseMessage)] {
        lastAdvance = now
        var grants: [(to: NodeID, message: LeaseMessage)] = []
        for (other, var peer) in peers.sorted(by: { $0.key < $1.key }) {
            for grant in peer.waitingGrants where grant.barrier <= applied {
                peer.heldUntil = max(peer.heldUntil, grant.expiry)
            }
            peer.waitingGrants.removeAll { $0.barrier <= applied || $0.expiry <= now }
            if let barrier, ownGrantEnd == .distantFuture, let stamp = peer.unansweredRequest.take() {
                peer.grantedUntil = now + MetadataLease.assumedDuration
                grants.append((other, .grant(stamp, barrier: barrier)))
            }
            peers[other] = peer
        }
        while let first = openBarriers.first, isCleared(first, now: now) { openBarriers.popFirst() }
        return grants
    }

    private func isCleared(_ open: OpenBarrier, now: Instant) -> Bool {
        open.earlierGrants.allSatisfy { holder, end in end <= now || peers[holder]?.applied ?? .zero >= open.index }
    }

    // MARK: Results

    package func request(suspectsReceiver: Bool, now: Instant) -> LeaseMessage {
        .request(
            LeaseMessage.Stamp(incarnation: incarnation, time: now), applied: appliedByAllLoops, cleared: cleared,
            suspectsReceiver: suspectsReceiver)
    }

    /// Every node that holds a grant of this node has applied all barriers up to this index.
    package var cleared: LogIndex {
        barrier == nil ? .zero : min(openBarriers.first?.previous ?? applied, appliedByAllLoops)
    }

    /// Until this time the node holds the grants of a majority.
    package var expiry: Instant {
        reachedByMajority(own: barrier == nil ? .zero : ownGrantEnd, \.heldUntil) ?? .zero
    }

    /// A majority has cleared all barriers up to this index.
    package var fencedThrough: LogIndex { reachedByMajority(own: cleared, \.cleared) ?? .zero }

    package func isSuspected(by other: NodeID) -> Bool { peers[other]?.suspectsThisNode ?? false }

    private func reachedByMajority<Value: Comparable>(own: Value, _ value: (Peer) -> Value) -> Value? {
        let values = grantors.map { $0 == node ? own : value(peers[$0] ?? unheardPeer) }.sorted(by: >)
        return values.isEmpty ? nil : values[values.count / 2]
    }
}
