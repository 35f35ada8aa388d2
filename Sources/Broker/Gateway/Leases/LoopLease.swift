import Logging
import NodeTypes
package import Primitives
package import Topology

/// Enforces the node's metadata lease on one event loop. Commands wait while the lease has expired. A declaration waits
/// until the deletion of an earlier queue of that name is fenced: no node with a lease can still use that queue.
package final class LoopLease {
    private struct QueueName: Hashable {
        let vhost: Bytes
        let name: Bytes

        init(_ record: QueueRecord) {
            vhost = Bytes(record.vhost)
            name = Bytes(record.name)
        }
    }

    private struct FenceWaiter {
        let barrier: LogIndex
        let deadline: Instant
        let answer: (Bool) -> Void
    }

    private unowned let gateway: GatewayLoop
    package var status: LeaseStatus { gateway.leaseStatus }
    private var hasHeldCommands = false
    private var unfencedDeletions: [QueueName: LogIndex] = [:]
    /// The index of the last snapshot. It does not say which queues were deleted, so any name may be affected.
    private var snapshotIndex: LogIndex
    private var waiters: [FenceWaiter] = []
    private var missedRoutes = MissedRoutes()
    private var lateRoutes = LateRoutes()
    private var partitionNotifier = PartitionNotifier()
    /// The commits that wait for a lease, by the serial number of a channel.
    private var waitingCommits: [UInt64: () -> Void] = [:]
    /// The expiry of the last lease for which the cached routes were invalidated.
    private var invalidatedExpiry = Instant.distantFuture

    init(_ gateway: GatewayLoop) {
        self.gateway = gateway
        snapshotIndex = gateway.node.topology.lastApplied
    }

    package var isInMinority: Bool { status.isInMinority }

    /// The nodes of which a majority must be up for this node to serve.
    package var voters: [NodeID] { status.voters ?? gateway.node.members }

    package var isHeld: Bool { gateway.holdsLease }

    /// Returns whether the commands that clients have sent so far may go to their queues.
    package func admitsCommands() -> Bool {
        if isHeld { return true }
        hasHeldCommands = true
        return gateway.planted(.metadataLeaseIgnored)
    }

    /// Call this before a client's input is handled. Without a lease, each message needs an `UnleasedRoute`.
    func noteInput() {
        guard status.expiry != invalidatedExpiry, !isHeld else { return }
        invalidatedExpiry = status.expiry
        gateway.invalidateRoutes()
    }

    func holdConfirm(_ tag: UInt64, of publisher: PublishConfirms, _ route: UnleasedRoute) {
        missedRoutes.delayConfirm(tag, of: publisher, route)
        // The lease may be back already: a message for many queues is numbered in a later turn than it is routed.
        if isHeld { gateway.node.schedule(after: .zero) { [gateway] in gateway.lease.resumeIfHeld() } }
    }

    /// Whether a route that a message from `origin` can reach was acknowledged without waiting for this node.
    func mayHaveMissedRoute(from origin: UnleasedRoute.Origin) -> Bool {
        status.skippedThrough > origin.applied && !gateway.planted(.staleRouteConfirmed)
            && lateRoutes.affects(origin, in: gateway.node.topology)
    }

    /// Calls `action` once the loop has a lease, unless the channel ends first.
    func whenHeld(for channel: GatewayChannel, _ action: @escaping () -> Void) {
        invariant(waitingCommits[channel.serial] == nil, "a waiting commit's callback is not overwritten")
        if isHeld { action() } else { waitingCommits[channel.serial] = action }
    }

    private func resumeIfHeld() {
        guard isHeld else { return }
        invalidatedExpiry = .distantFuture
        // A confirm can complete a commit, and the client's next publish then follows at once.
        let (routes, waiting) = (missedRoutes, waitingCommits)
        (missedRoutes, waitingCommits) = (MissedRoutes(), [:])
        routes.release(on: gateway)
        for (_, action) in waiting.sorted(by: { $0.key < $1.key }) { action() }
    }

    /// Answers true when no node can use an earlier queue of this name any more, or false after a timeout.
    package func whenFenced(_ record: QueueRecord, _ answer: @escaping (Bool) -> Void) {
        let barrier = max(unfencedDeletions[QueueName(record)] ?? .zero, record.isTransient ? .zero : snapshotIndex)
        guard barrier > status.fencedThrough, !gateway.planted(.declaredBeforeFence) else { return answer(true) }
        waiters.append(
            FenceWaiter(barrier: barrier, deadline: gateway.now + gateway.configuration.fenceTimeout, answer: answer))
    }

    func topologyChanged(_ changes: [TopologyChange]) {
        lateRoutes.note(changes, in: gateway.node.topology, hasLease: isHeld)
        let index = gateway.node.topology.lastApplied
        guard index > status.fencedThrough else { return }
        for change in changes {
            switch change {
            case .queueDeleted(let record) where !record.isTransient: unfencedDeletions[QueueName(record)] = index
            case .replaced: snapshotIndex = index
            default: break
            }
        }
    }

    package func update(_ next: LeaseStatus) {
        let previous = status
        gateway.leaseStatus = next
        if hasHeldCommands && next.expiry > previous.expiry {
            hasHeldCommands = false
            gateway.peerLinkDrained()
        }
        resumeIfHeld()
        if next.fencedThrough != previous.fencedThrough {
            unfencedDeletions = unfencedDeletions.filter { $0.value > next.fencedThrough }
            answerWaiters()
        }
        if next.isInMinority != previous.isInMinority { announceMinority() }
    }

    func tick() {
        waitingCommits = waitingCommits.filter { gateway.channels[$0.key] != nil }
        answerWaiters()
        partitionNotifier.updateBlockedConnections(on: gateway)
    }

    private func answerWaiters() {
        for waiter in exchange(&waiters, with: []) {
            let isFenced = waiter.barrier <= status.fencedThrough
            if isFenced || waiter.deadline <= gateway.now { waiter.answer(isFenced) } else { waiters.append(waiter) }
        }
    }

    private func announceMinority() {
        if gateway.isMainLoop && status.isInMinority {
            gateway.logger.warning("clients cannot be served: \(GatewayConnection.minorityReason)")
        } else if gateway.isMainLoop {
            gateway.logger.notice("clients are served again: this node reaches a majority of the cluster")
        }
        gateway.invalidateRoutes()
        for connection in gateway.connections.values.sorted(by: { $0.id < $1.id }) { connection.announceMinority() }
    }
}
