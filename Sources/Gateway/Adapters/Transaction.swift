import Primitives
import QuorumQueue

/// The transaction mode of a channel. Publishes are routed immediately, but they and the settlements take effect only
/// at the commit, which completes when all queues have stored both.
package final class Transaction {
    /// The refusal of a commit of which some messages may have been stored.
    package static let partialCommit = Refusal.invalid("partial tx completion")

    private let channel: GatewayChannel
    private(set) var settlements: [(run: AcknowledgedRun, settlement: Settlement)] = []
    /// The annotations that are added before the settlements.
    var annotations: [(run: AcknowledgedRun, annotations: [Annotation])] = []
    /// Completes the commit that is waiting for its publishes.
    private var completion: ((Refusal?) -> Void)?
    /// A queue has refused a message of that commit.
    private var isPartial = false
    /// The sessions in which that commit settles deliveries, each once.
    private var settling: [QueueSession] = []

    fileprivate init(_ channel: GatewayChannel) { self.channel = channel }

    func add(_ run: AcknowledgedRun, _ settlement: Settlement) { settlements.append((run, settlement)) }

    package func rollBack() {
        settlements.removeAll()
        annotations = []
        channel.subscriptions.restoreHeld()
        channel.publisher.rollBack()
    }

    /// - Parameter done: called once, unless the channel ends first. After a refusal the adapter must end the channel,
    ///   which requeues the unsettled deliveries.
    package func commit(_ done: @escaping (Refusal?) -> Void) {
        let sessions = (settlements.map(\.run) + annotations.map(\.run)).compactMap {
            channel.subscriptions[slot: $0.slot]?.session
        }
        var seen: Set<ObjectIdentifier> = []
        settling = sessions.filter { seen.insert(ObjectIdentifier($0)).inserted }
        channel.publisher.commit(settlements: sessions) { [self] in
            settle()
        } done: { [self] in
            completion = done
            continueCommit()
        }
    }

    private func settle() {
        channel.subscriptions.dropHeld()
        channel.noteSettlements()
        for held in annotations { channel.subscriptions.annotate(held.run, held.annotations) }
        annotations = []
        for held in settlements { channel.subscriptions.apply(held.settlement, to: held.run) }
        settlements.removeAll()
    }

    /// Sends the commit's settlements once all queues have confirmed its publishes.
    func continueCommit() {
        guard let done = completion else { return }
        channel.publisher.takeConfirms { if !$0.isAck { isPartial = true } }
        guard channel.publisher.unconfirmed == 0 else { return }
        let (wasPartial, sessions) = (isPartial, settling)
        (completion, isPartial, settling) = (nil, false, [])
        guard !wasPartial else { return done(Transaction.partialCommit) }
        settle()
        QueueSession.whenCommitted(sessions) { done(nil) }
    }
}

extension GatewayChannel {
    /// Puts the channel into transaction mode. All its publishes must be confirmed.
    @discardableResult package func beginTransactions() -> Transaction {
        if let transaction { return transaction }
        precondition(publisher.unconfirmed == 0, "a commit takes every confirm for its own")
        let transaction = Transaction(self)
        self.transaction = transaction
        publisher.mode = .transactional
        return transaction
    }
}
