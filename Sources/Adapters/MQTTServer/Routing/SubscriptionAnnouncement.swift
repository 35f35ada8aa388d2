import Gateway
import MQTTStore
import Primitives

/// Waits until the other gateways know a client's new subscriptions.
///
/// A retained message that another gateway forwarded before then has passed the client by, so the store must have it
/// when the client reads. A gateway that gets an `interest` record therefore holds its acknowledgement until its
/// retained messages are committed.
final class SubscriptionAnnouncement {
    /// A peer link can be so slow that every round takes longer than a hold.
    private static let maxRounds = 8

    private let session: MQTTSession
    private let host: VirtualHostRouter
    private let retainedFilter: Bytes?
    private let done: () -> Void
    private var rounds = 0

    /// - Parameters:
    ///   - retainedFilter: any of the filters whose retained messages are read next; nil if there is none.
    ///   - done: never called at once, and not after the connection has closed.
    init(for session: MQTTSession, retainedFilter: Bytes?, done: @escaping () -> Void) {
        self.session = session
        host = session.host
        self.done = done
        self.retainedFilter = host.router.planted(.readsRetainedEarly) ? nil : retainedFilter
    }

    func start() {
        guard !session.connection.isClosed else { return }
        rounds += 1
        // If another client has the same filter, this gateway's interest has not changed and no record has been sent.
        if let retainedFilter { host.repeatInterest(in: retainedFilter) }
        let mayExpireAt = host.gateway.node.instant + Mesh.holdLimit
        host.router.mesh.whenKnown { [self] in
            guard !session.connection.isClosed else { return }
            host.router.mesh.noteSkippedNodes(for: session)
            guard retainedFilter != nil else { return done() }
            guard host.gateway.node.instant >= mayExpireAt, rounds < SubscriptionAnnouncement.maxRounds else {
                return finish()
            }
            // A hold may have run out while the store had no leader. The read waits until it has one.
            host.store.ask(.hasSession(clientID: Bytes())) { [self] _ in start() }
        }
    }

    /// The first retained message creates the store, of which this node may not have heard yet.
    private func finish() {
        guard !host.store.isInUse else { return done() }
        host.gateway.confirmMetadata { [self] _ in if !session.connection.isClosed { done() } }
    }
}
