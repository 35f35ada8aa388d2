import Logging
import Primitives
import QuorumQueue
import Topology

/// The transaction mode of a channel. Publishes are routed immediately. Publishes and settlements take effect only at
/// the commit, which completes when all queues have stored both.
package final class Transaction {
    /// The refusal for a commit that may have stored only some of its messages.
    package static let partialCommit = Refusal.invalid("partial tx completion")
    /// The refusal of a commit whose messages are stored, but whose acknowledgements may have come too late.
    package static let uncertainCommit = Refusal.invalid(
        "partial tx completion: a queue replaced a consumer during the commit, and may deliver its messages again")
    /// The refusal of a commit that acknowledges a requeued message, which would otherwise be processed twice.
    package static let revokedDelivery = Refusal.invalid(
        "the transaction acknowledges a message that has been requeued, as after a timeout or a silence of its node")

    private let channel: GatewayChannel
    private(set) var settlements: [(run: AcknowledgedRun, settlement: Settlement)] = []
    var annotations: [(run: AcknowledgedRun, annotations: [Annotation])] = []
    /// The positions in `UnackedRing.heldTags` of the deliveries that the commit removes from their queues.
    private var removedTagRanges: [Range<Int>] = []
    private var heldCount = 0
    /// Whether a message was addressed to a replicated queue that was deleted before the message was routed.
    var hasLostQueue = false
    /// Continues the commit that is waiting for its publishes.
    private var completion: ((_ isStored: Bool) -> Void)?
    /// Whether a queue has refused a message of the current commit.
    private var isPartial = false

    fileprivate init(_ channel: GatewayChannel) { self.channel = channel }

    /// Adds the deliveries that the channel has just marked as held.
    func add(_ runs: [AcknowledgedRun], _ settlement: Settlement) {
        for run in runs { settlements.append((run, settlement)) }
        let held = heldCount..<channel.subscriptions.unacked.heldTags.count
        if settlement.removesMessage && !held.isEmpty { removedTagRanges.append(held) }
        heldCount = held.upperBound
    }

    package func rollBack() {
        invariant(completion == nil, "a commit that waits for its queues is not rolled back")
        forgetSettlements()
        hasLostQueue = false
        channel.subscriptions.restoreHeld()
        channel.publisher.transaction.rollBack()
    }

    private func forgetSettlements() {
        settlements.removeAll()
        annotations = []
        removedTagRanges = []
        heldCount = 0
    }

    /// - Parameter done: called at most once, possibly after the adapter has ended the channel. After a refusal the
    ///   adapter must end the channel, which requeues the unsettled deliveries.
    package func commit(_ done: @escaping (Refusal?) -> Void) { Transaction.commit([self], done) }

    /// Commits the transactions of several channels as one. No delivery is settled before all messages are stored.
    ///
    /// - Parameter answer: called at most once. If the adapter ends one channel earlier, it must end the others too.
    static func commit(_ parts: [Transaction], _ answer: @escaping (Refusal?) -> Void) {
        invariant(parts.allSatisfy { $0.channel.commit == nil }, "a channel is in one commit at a time")
        let pendingCommit = PendingCommit(of: parts.map(\.channel), on: parts[0].channel.gateway)
        let done = { (refusal: Refusal?) in
            pendingCommit.end()
            answer(refusal)
        }
        // Stored messages cannot be taken back, so first find out whether the deliveries are still this client's.
        let doubtfulSessions = sessions(of: parts.filter { !$0.removedTagRanges.isEmpty }).filter(
            \.mayHaveMissedReclaim)
        guard !doubtfulSessions.isEmpty else { return sendUnderLease(parts, done) }
        for session in doubtfulSessions { session.probe() }
        QueueSession.whenCommitted(doubtfulSessions) {
            if parts.allSatisfy({ !$0.channel.hasEnded }) { sendUnderLease(parts, done) }
        }
    }

    /// The sessions to which the settlements go, without repeats.
    private static func sessions(of parts: [Transaction]) -> [QueueSession] {
        var seen: Set<ObjectIdentifier> = []
        return parts.flatMap(\.settlementCommands).map(\.session).filter { seen.insert(ObjectIdentifier($0)).inserted }
    }

    private static func sendUnderLease(_ parts: [Transaction], _ done: @escaping (Refusal?) -> Void) {
        // Routes made without a lease are checked first. Acknowledgements sent with the messages cannot be undone.
        guard parts.contains(where: { !$0.unleasedRoutes.isEmpty }) else { return send(parts, done) }
        parts[0].channel.gateway.lease.whenHeld(for: parts[0].channel) { [channels = parts.map(\.channel)] in
            if channels.allSatisfy({ !$0.hasEnded }) { send(parts, done) }
        }
    }

    private var unleasedRoutes: [UnleasedRoute] {
        channel.publisher.transaction.held.messages.compactMap(\.state.unleasedRoute)
    }

    private static func send(_ parts: [Transaction], _ done: @escaping (Refusal?) -> Void) {
        if let refusal = blockingReason(for: parts) { return done(refusal) }
        let sessions = sessions(of: parts)
        let lateSettlements = { parts.reduce(0) { $0 + $1.channel.subscriptions.revoked.lateSettlements } }
        let lateBefore = lateSettlements()
        let namedQueues: [GroupID] = parts.flatMap { Array($0.channel.publisher.transaction.held.namedQueues) }
        var pendingParts = parts.count
        var isComplete = true
        for part in parts where !part.channel.hasEnded {
            part.store(maySettle: parts.count == 1) { isStored in
                pendingParts -= 1
                isComplete = isComplete && isStored
                guard pendingParts == 0 else { return }
                // A deleted queue does not refuse the message, so settling could lose both the input and its result.
                let wouldLosePublish = parts.contains { !$0.removedTagRanges.isEmpty && $0.isAnyDeleted(namedQueues) }
                guard isComplete, !wouldLosePublish else { return done(partialCommit) }
                for part in parts { part.settle() }
                QueueSession.whenCommitted(sessions) {
                    done(sessions.isEmpty || lateSettlements() == lateBefore ? nil : uncertainCommit)
                }
            }
        }
    }

    /// Returns a refusal if it is already known that the commit could take effect only in part.
    private static func blockingReason(for parts: [Transaction]) -> Refusal? {
        if parts.contains(where: \.removesRevokedDelivery) { return revokedDelivery }
        let connection = parts[0].channel.connection
        let routes = parts.flatMap(\.unleasedRoutes)
        if routes.contains(where: { $0.hasMissedTarget(on: connection.gateway) }) {
            connection.log("refused a commit: \(PublishOutcome.Reason.staleRoute)", level: .warning)
            return .invalid("the transaction was not committed: \(PublishOutcome.Reason.staleRoute)")
        }
        guard parts.contains(where: { !$0.removedTagRanges.isEmpty }), parts.contains(where: \.addressesDeletedQueue)
        else {
            return nil
        }
        return .notFound("the transaction moves a message to a queue that has been deleted")
    }

    private var removesRevokedDelivery: Bool {
        let table = channel.subscriptions
        guard !table.revoked.isEmpty, !channel.gateway.planted(.committedAfterTimeout) else { return false }
        return removedTagRanges.contains { table.unacked.heldTags[$0].contains { table.wasRevoked($0...$0) } }
    }

    private var addressesDeletedQueue: Bool {
        hasLostQueue || isAnyDeleted(Array(channel.publisher.transaction.held.namedQueues))
    }

    private func isAnyDeleted(_ queues: [GroupID]) -> Bool {
        let topology = channel.gateway.node.topology
        return queues.contains { topology.queue(group: $0) == nil }
    }

    /// The session and the payload size of each command that `settle` sends.
    private var settlementCommands: [(session: QueueSession, bytes: Int)] {
        let commands = settlements.map { ($0.run, 0) } + annotations.map { ($0.run, $0.annotations.size) }
        return commands.compactMap { run, bytes in channel.subscriptions[slot: run.slot]?.session.map { ($0, bytes) } }
    }

    /// Sends the held messages to their queues, and calls `done` when all of those have answered.
    ///
    /// - Parameter maySettle: whether the settlements may take effect together with the messages.
    private func store(maySettle: Bool, _ done: @escaping (_ isStored: Bool) -> Void) {
        invariant(completion == nil && !isPartial, "the previous commit has completed")
        hasLostQueue = false
        channel.publisher.transaction.commit(settlements: maySettle ? settlementCommands : []) { [self] in
            if maySettle { settle() }
        } done: { [self] in
            completion = done
            continueCommit()
        }
    }

    private func settle() {
        invariant(
            channel.hasEnded || heldCount == channel.subscriptions.unacked.heldTags.count,
            "every held delivery has a settlement in this transaction")
        channel.subscriptions.dropHeld()
        channel.noteSettlements()
        for held in annotations { channel.subscriptions.annotate(held.run, held.annotations) }
        for held in settlements { channel.subscriptions.apply(held.settlement, to: held.run) }
        forgetSettlements()
    }

    func continueCommit() {
        guard let done = completion else { return }
        channel.publisher.confirms.take { if !$0.isAck { isPartial = true } }
        guard channel.publisher.confirms.unconfirmed == 0 else { return }
        let isStored = !isPartial
        completion = nil
        isPartial = false
        done(isStored)
    }
}

extension GatewayChannel {
    /// Puts the channel into transaction mode. It must have no unconfirmed publishes.
    @discardableResult package func beginTransactions() -> Transaction {
        if let transaction { return transaction }
        precondition(publisher.confirms.unconfirmed == 0, "a commit takes every confirm for its own")
        let transaction = Transaction(self)
        self.transaction = transaction
        publisher.confirms.mode = .transactional
        return transaction
    }
}
