import AMQP10
import Gateway
import Primitives
import QuorumQueue

/// The local transactions of a session (part 4 of the specification). The gateway records and commits their steps; this
/// type tracks which deliveries they hold.
final class SessionTransactions {
    private struct Open {
        /// The handle of the coordinator link that declared it.
        let coordinator: UInt32
        var deliveries: [(tags: ClosedRange<UInt64>, disposition: Performative.Disposition)] = []
    }

    /// The session owns this object.
    private unowned let session: Session
    private let channel: GatewayChannel
    private var open: [Bytes: Open] = [:]
    private var declaredCount: UInt64 = 0
    /// The subscriptions of detached links that may have deliveries in open transactions.
    private var detached: [Subscription] = []

    init(_ session: Session) { (self.session, channel) = (session, session.channel) }

    func end() { (open, detached) = ([:], []) }

    func declare(by coordinator: UInt32) throws(AMQP10Error) -> Bytes {
        declaredCount += 1
        // The channel is part of the ID, so that an ID from another session is recognized as unknown.
        let id = Bytes("\(session.number)-\(declaredCount)")
        do { try channel.namedTransactions.begin(id) } catch { throw AMQP10Error(.resourceLimitExceeded, error.text) }
        open[id] = Open(coordinator: coordinator)
        return id
    }

    func check(_ id: Bytes) throws(AMQP10Error) {
        guard open[id] != nil else { throw AMQP10Error(.unknownTransaction, "this session has no such transaction") }
    }

    private func hasFinished(_ id: Bytes) -> Bool {
        let parts = String(decoding: id).split(separator: "-").map { UInt64($0) }
        guard parts.count == 2, parts[0] == UInt64(session.number), let serial = parts[1] else { return false }
        return serial <= declaredCount && open[id] == nil
    }

    /// Records a receiver's outcome, which takes effect at the commit.
    func enlist(
        _ tags: ClosedRange<UInt64>, _ outcome: ReceiverOutcome?, _ disposition: Performative.Disposition, in id: Bytes
    ) throws(AMQP10Error) {
        // Clients repeat the state when they settle a delivery after its transaction.
        guard channel.subscriptions.hasUnsettled(in: tags) else { return }
        guard let outcome, !disposition.isSettled || !hasFinished(id) else {
            return disposition.isSettled ? settleByDefault(tags) : ()
        }
        try check(id)
        let step = NamedTransactions.Step.settleRange(tags, outcome.settlement, annotations: outcome.annotations)
        try asking { () throws(Refusal) in try channel.namedTransactions.add(step, receipt: nil, to: id) }
        var kept = disposition
        kept.state = nil
        open[id]?.deliveries.append((tags, kept))
    }

    /// Releases deliveries that were settled without an outcome, unless a transaction has one for them.
    func settleByDefault(_ tags: ClosedRange<UInt64>) {
        for id in open.keys {
            for index in open[id]?.deliveries.indices ?? 0..<0
            where open[id]?.deliveries[index].tags.overlaps(tags) == true {
                open[id]?.deliveries[index].disposition.isSettled = true
            }
        }
        for range in tags.subtracting(enlisted) { channel.subscriptions.settle(tags: range, .requeue(.unused)) }
    }

    private var enlisted: [ClosedRange<UInt64>] { open.values.flatMap { $0.deliveries.map(\.tags) } }

    /// Ends the subscription of a detached link. Its deliveries in open transactions stay there.
    func release(_ subscription: Subscription) {
        let kept = enlisted
        channel.subscriptions.release(subscription, keeping: kept)
        if !kept.isEmpty && subscription.hasUnsettled { detached.append(subscription) }
    }

    // MARK: Discharging

    /// Commits a transaction. The session's further frames wait until `done` has been called.
    func commit(_ id: Bytes, _ done: @escaping (AMQP10Error?) -> Void) {
        let session = session
        session.pause()
        session.publishing.whenConfirmed { [self] in
            channel.namedTransactions.commit(id) { [self] result in
                guard !session.hasEnded else { return }
                switch result {
                case .success:
                    for (_, disposition) in open[id]?.deliveries ?? [] where !disposition.isSettled {
                        session.confirm(disposition)
                    }
                    forget(id)
                    done(nil)
                case .failure(let refusal):
                    channel.namedTransactions.rollBack(id)
                    rollBack(id)
                    done(SessionTransactions.error(for: refusal))
                }
                session.unpause()
            }
        }
    }

    private static func error(for refusal: Refusal) -> AMQP10Error {
        guard refusal == Transaction.partialCommit else { return AMQP10Error(.transactionRollback, refusal.text) }
        return AMQP10Error(
            .preconditionFailed, "\(refusal.text): a queue refused a message, and other messages may have been stored")
    }

    /// Unsettled deliveries stay the client's. It cannot settle the others again, so they are requeued.
    func rollBack(_ id: Bytes) {
        channel.namedTransactions.abort(id)
        for (tags, disposition) in open[id]?.deliveries ?? [] where disposition.isSettled {
            channel.subscriptions.settle(tags: tags, .requeue(.failed))
        }
        forget(id)
    }

    func rollBackAll(of coordinator: UInt32) {
        for id in open.filter({ $0.value.coordinator == coordinator }).keys.sorted(by: { $0.precedes($1) }) {
            rollBack(id)
        }
    }

    private func forget(_ id: Bytes) {
        open[id] = nil
        let waiting = detached
        detached = []
        for subscription in waiting { release(subscription) }
    }
}
