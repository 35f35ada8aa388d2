import AMQP
import Gateway
import Primitives
import Topology

/// What a channel in transaction mode holds back until its commit, besides its publisher's messages.
final class Transaction {
    /// Deliveries acknowledged, given back or rejected.
    var settlements: [(run: AcknowledgedRun, settlement: Settlement)] = []
    /// The commit that waits for the queues.
    fileprivate var commit: UInt64?
    /// A queue refused a message of that commit.
    fileprivate var isPartial = false
    /// The sessions at which that commit settles deliveries, each once.
    fileprivate var settling: [QueueSession] = []
}

/// The `tx` class. Publishes are routed at once and, like acknowledgements, take effect with the commit, which is
/// answered when all queues have stored both.
extension ClientChannel {
    func txSelect() throws(AMQPError) {
        guard publisher.mode != .confirming else {
            throw AMQPError(.preconditionFailed, "cannot switch from confirm to tx mode", method: TxSelect.id)
        }
        if transaction == nil { transaction = Transaction() }
        publisher.mode = .transactional
        send(.txSelectOk(TxSelectOk()))
    }

    private func openTransaction(_ method: MethodID) throws(AMQPError) -> Transaction {
        guard let transaction else {
            throw AMQPError(.preconditionFailed, "channel is not transactional", method: method)
        }
        return transaction
    }

    func txRollback() throws(AMQPError) {
        try openTransaction(TxRollback.id).settlements.removeAll()
        unacked.giveHeldBack()
        publisher.rollBack()
        send(.txRollbackOk(TxRollbackOk()))
    }

    func txCommit() throws(AMQPError) {
        let transaction = try openTransaction(TxCommit.id)
        let token = begin(TxCommit.id)
        let sessions = transaction.settlements.compactMap { source(at: $0.run.slot)?.session }
        var seen: Set<ObjectIdentifier> = []
        transaction.settling = sessions.filter { seen.insert(ObjectIdentifier($0)).inserted }
        publisher.commit(settlements: sessions) { [self] in
            settle(transaction)
        } done: { [self] in
            transaction.commit = token
            continueCommit(transaction)
        }
    }

    private func settle(_ transaction: Transaction) {
        unacked.dropHeld()
        gateway.noteSettlements()
        for held in transaction.settlements { settle(held.run, held.settlement) }
        transaction.settlements.removeAll()
    }

    /// Goes on with the commit under way once all queues have answered its publishes: its settlements are sent, and
    /// the client gets the answer when they are stored too.
    func continueCommit(_ transaction: Transaction) {
        guard let token = transaction.commit else { return }
        publisher.takeConfirms { if !$0.isAck { transaction.isPartial = true } }
        guard publisher.unconfirmed == 0 else { return }
        let (isPartial, sessions) = (transaction.isPartial, transaction.settling)
        transaction.commit = nil
        transaction.isPartial = false
        transaction.settling = []
        guard !isPartial else {
            // The unsettled deliveries go back to their queues when the channel closes.
            return finish(token) { () throws(AMQPError) in
                throw AMQPError(.preconditionFailed, "partial tx completion", method: TxCommit.id)
            }
        }
        settle(transaction)
        // One more than the sessions, so that the answer also comes when there are none.
        var awaited = sessions.count + 1
        let stored = { [self] in
            awaited -= 1
            if awaited == 0 { finish(token) { () throws(AMQPError) in self.send(.txCommitOk(TxCommitOk())) } }
        }
        for session in sessions { session.whenCommitted(stored) }
        stored()
    }
}
