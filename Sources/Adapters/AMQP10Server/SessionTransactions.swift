import AMQP10
import Gateway
import Primitives
import QuorumQueue

/// A session's parts of its connection's transactions. The session's channel records their steps; this type tracks
/// which deliveries they hold, and whether all of their messages were recorded.
final class SessionTransactions {
    private final class Part {
        /// The messages that have named the transaction. If fewer were recorded, one was refused or is incomplete.
        var messageCount = 0
        /// The deliveries that have an outcome in the transaction.
        var deliveries = TagSet()
        /// The subset of `deliveries` that the client has settled.
        var settled = TagSet()
    }

    /// The session owns this object.
    private unowned let session: Session
    private let channel: GatewayChannel
    private var parts: [Bytes: Part] = [:]
    /// The subscriptions of detached links that may have deliveries in open transactions.
    private var detachedSubscriptions: [Subscription] = []

    init(_ session: Session) {
        self.session = session
        channel = session.channel
    }

    private var connectionTransactions: ConnectionTransactions { session.connection.transactions }

    func end() {
        parts = [:]
        detachedSubscriptions = []
    }

    func check(_ id: Bytes) throws(AMQP10Error) {
        guard connectionTransactions.acceptsSteps(id) else { throw ConnectionTransactions.unknownIDError }
    }

    /// Makes the session a participant of an open transaction, whose discharge then waits for the session's frames.
    func join(_ id: Bytes) {
        guard parts[id] == nil, connectionTransactions.add(session, to: id) else { return }
        parts[id] = Part()
        guard !channel.namedTransactions.isOpen(id) else { return }
        do { try channel.namedTransactions.begin(id) } catch { connectionTransactions.fail(id, because: error.text) }
    }

    // MARK: Messages

    /// A message of the transaction has begun. The transaction can commit only once that message is recorded.
    func expectMessage(in id: Bytes) {
        join(id)
        parts[id]?.messageCount += 1
    }

    /// The client has aborted an expected message.
    func withdrawMessage(from id: Bytes) { parts[id]?.messageCount -= 1 }

    func lacksMessage(of id: Bytes) -> Bool {
        parts[id]?.messageCount ?? 0 > channel.namedTransactions.messageCount(of: id)
            && !session.gateway.planted(.committedDespiteRefusal)
    }

    // MARK: Deliveries

    /// Records a receiver's outcome, which takes effect at the commit. A delivery keeps its first outcome.
    func enlist(
        _ tags: ClosedRange<UInt64>, _ outcome: ReceiverOutcome?, isSettled: Bool, in id: Bytes
    ) throws(AMQP10Error) {
        // Clients repeat the state when they settle a delivery after its transaction.
        guard let outcome, !isSettled || !connectionTransactions.hasFinished(id) else {
            return isSettled ? settleByDefault(tags) : ()
        }
        let table = channel.subscriptions
        // The outcome of a revoked delivery is recorded too, so that the commit fails.
        guard table.hasUnsettled(in: tags) || connectionTransactions.acceptsSteps(id) && table.wasRevoked(tags) else {
            return
        }
        try check(id)
        join(id)
        guard let part = parts[id] else { return }
        for range in part.deliveries.gaps(in: tags) {
            let step = NamedTransactions.Step.settleRange(range, outcome.settlement, annotations: outcome.annotations)
            try mappingRefusal { () throws(Refusal) in try channel.namedTransactions.add(step, receipt: nil, to: id) }
        }
        part.deliveries.insert(tags)
        if isSettled { part.settled.insert(tags) }
    }

    /// Releases deliveries that were settled without an outcome, unless a transaction has one for them.
    func settleByDefault(_ tags: ClosedRange<UInt64>) {
        var enlisted: [ClosedRange<UInt64>] = []
        for part in parts.values {
            for range in part.deliveries.intersection(tags) {
                part.settled.insert(range)
                enlisted.append(range)
            }
        }
        for range in tags.subtracting(enlisted) { channel.subscriptions.settle(tags: range, .requeue(.unused)) }
    }

    /// Ends the subscription of a detached link. Its deliveries in open transactions stay there.
    func release(_ subscription: Subscription) {
        let enlistedRanges = parts.values.flatMap(\.deliveries.ranges)
        channel.subscriptions.release(subscription, keeping: enlistedRanges)
        if !enlistedRanges.isEmpty && subscription.hasUnsettled { detachedSubscriptions.append(subscription) }
    }

    // MARK: Discharging

    /// Settles the deliveries of a committed transaction that the client has left unsettled.
    func didCommit(_ id: Bytes) {
        guard let part = parts.removeValue(forKey: id) else { return }
        for tags in part.deliveries.ranges.flatMap(part.settled.gaps) {
            let (first, last) = (tags.lowerBound - 1, tags.upperBound - 1)
            session.confirm(
                Performative.Disposition(
                    role: .sender, first: UInt32(truncatingIfNeeded: first), last: UInt32(truncatingIfNeeded: last),
                    isSettled: true, state: nil))
        }
        releaseDetached()
    }

    /// The client keeps its unsettled deliveries. Settled ones are requeued, because it cannot settle them again.
    func rollBack(_ id: Bytes) {
        guard let part = parts.removeValue(forKey: id) else { return }
        channel.namedTransactions.rollBack(id)
        for tags in part.settled.ranges { channel.subscriptions.settle(tags: tags, .requeue(.failed)) }
        releaseDetached()
    }

    private func releaseDetached() {
        let subscriptionsToRelease = detachedSubscriptions
        detachedSubscriptions = []
        for subscription in subscriptionsToRelease { release(subscription) }
    }
}
