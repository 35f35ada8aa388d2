import Gateway
import MQTTStore
import Primitives

/// Waits until the other gateways know a client's new subscriptions.
///
/// The client misses a retained message that another gateway forwarded before then, so the store must have that message
/// when the client reads it. A gateway that gets an `interest` record therefore holds its acknowledgement until its
/// retained messages are committed.
final class SubscriptionAnnouncement {
    /// Bounds the retries, because on a slow peer link every round can take longer than `Mesh.holdLimit`.
    private static let maxRounds = 8

    private let session: MQTTSession
    private let host: VirtualHostRouter
    private let retainedFilter: Bytes?
    private let done: () -> Void
    private var rounds = 0

    /// - Parameters:
    ///   - retainedFilter: any of the filters whose retained messages are read next; nil if there is none.
    ///   - done: never called synchronously, and not after the connection has closed.
    init(for session: MQTTSession, retainedFilter: Bytes?, done: @escaping () -> Void) {
        self.session = session
        host = session.host
        self.done = done
        self.retainedFilter = host.router.planted(.retainedReadEarly) ? nil : retainedFilter
    }

    func start() {
        guard !session.connection.isClosed else { return }
        rounds += 1
        // If another client has the same filter, this gateway's interest has not changed and no record has been sent.
        if let retainedFilter { host.repeatInterest(in: retainedFilter) }
        let mayExpireAt = host.gateway.node.instant + Mesh.holdLimit
        host.router.mesh.afterBarrier { [self] in
            guard !session.connection.isClosed else { return }
            host.router.mesh.noteSkippedNodes(for: session)
            guard retainedFilter != nil else { return done() }
            guard host.gateway.node.instant >= mayExpireAt, rounds < SubscriptionAnnouncement.maxRounds else {
                return finish()
            }
            // A hold may have expired while the store had no leader. Retry after a read, which waits for a leader.
            host.store.ask(.hasSession(clientID: Bytes())) { [self] _ in start() }
        }
    }

    /// Confirms the metadata, because another node's first retained message may just have created the store.
    private func finish() {
        guard !host.store.isInUse else { return done() }
        host.gateway.confirmMetadata { [self] _ in if !session.connection.isClosed { done() } }
    }
}
