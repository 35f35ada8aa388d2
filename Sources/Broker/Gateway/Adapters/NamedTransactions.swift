package import Messages
package import Primitives
package import QuorumQueue
import Topology

/// The open transactions of a channel in confirm mode, for protocols that name transactions and allow several at once.
///
/// Their steps are only recorded. A commit replays them through a ``Transaction``, so it has the same guarantees. A
/// missing permission or an unknown delivery is therefore reported by the commit. A transaction that spans several
/// channels of a connection has a part with the same name in each.
package final class NamedTransactions {
    package enum Step {
        case publish(exchange: String, key: String, properties: Bytes, body: Bytes, format: MessageFormat = .amqp091)
        /// See ``SubscriptionTable/settle(delivery:_:)``.
        case settle(tag: UInt64, Settlement)
        /// Settles the deliveries that are still unsettled at the commit. The commit fails if one was requeued.
        case settleRange(ClosedRange<UInt64>, Settlement, annotations: [Annotation])
    }

    private struct RecordedStep {
        let step: Step
        let receipt: Bytes?
        let size: Int
        /// The step named a replicated queue or an unsettled delivery when it was recorded.
        let hadTarget: Bool
    }

    private final class Recording {
        var steps = Ring<RecordedStep>()
        var size = 0
        var messageCount = 0
        /// The deliveries that the steps remove from their queues.
        var tagsToRemove = TagSet()
        var receipts: [Bytes] = []
    }

    private static let maxOpenTransactions = 1_024
    /// An estimate of the memory that a step or a transaction needs besides its bytes.
    private static let overhead = 128

    /// The channel owns this object.
    private unowned let channel: GatewayChannel
    private var openTransactions: [Bytes: Recording] = [:]
    /// The bytes that are counted in `ClientMemory`.
    private(set) var countedBytes = 0

    init(_ channel: GatewayChannel) { self.channel = channel }

    package func isOpen(_ name: Bytes) -> Bool { openTransactions[name] != nil }

    package func messageCount(of name: Bytes) -> Int { openTransactions[name]?.messageCount ?? 0 }

    /// Returns the tags in a range that open transactions are going to remove.
    func claimedTags(in tags: ClosedRange<UInt64>) -> [ClosedRange<UInt64>] {
        openTransactions.values.flatMap { $0.tagsToRemove.intersection(tags) }.sorted { $0.lowerBound < $1.lowerBound }
    }

    package func begin(_ name: Bytes) throws(Refusal) {
        invariant(openTransactions[name] == nil, "the adapter has checked that the name is not in use")
        guard openTransactions.count < NamedTransactions.maxOpenTransactions else {
            throw .notAllowed(
                "a connection can have at most \(NamedTransactions.maxOpenTransactions) open transactions")
        }
        let recording = Recording()
        try reserve(name.count + NamedTransactions.overhead, in: recording)
        openTransactions[name] = recording
    }

    /// Records a step of an open transaction.
    ///
    /// - Parameters:
    ///   - receipt: a value that the commit hands back.
    ///   - hadQueue: the message's queue was a replicated one when the client began to send to it.
    package func add(_ step: Step, receipt: Bytes?, to name: Bytes, hadQueue: Bool = false) throws(Refusal) {
        guard let recording = openTransactions[name] else { return }
        var size = NamedTransactions.overhead
        if case .settleRange(_, _, let annotations) = step { size += annotations.size }
        if case .publish(let exchange, let key, let properties, let body, _) = step {
            try channel.publisher.checkSize(UInt64(body.count))
            size += exchange.utf8.count + key.utf8.count + properties.count + body.count
            if let alarm = channel.gateway.alarms.reason { channel.connection.blockForAlarm(alarm, size: size) }
        }
        try reserve(size + (receipt?.count ?? 0), in: recording)
        var hadTarget = hadQueue
        switch step {
        case .publish(let exchange, let key, _, _, _):
            recording.messageCount += 1
            if exchange.isEmpty && channel.access.hasReplicatedQueue(named: key) { hadTarget = true }
        case .settle(let tag, let settlement):
            hadTarget = channel.subscriptions.hasUnsettled(in: tag...tag)
            if hadTarget && settlement.removesMessage { recording.tagsToRemove.insert(tag...tag) }
        case .settleRange(let tags, let settlement, _):
            if settlement.removesMessage { recording.tagsToRemove.insert(tags) }
        }
        recording.steps.append(RecordedStep(step: step, receipt: receipt, size: size, hadTarget: hadTarget))
    }

    package func abort(_ name: Bytes) {
        if let recording = openTransactions.removeValue(forKey: name) { release(recording.size, of: recording) }
    }

    /// Commits an open transaction. All earlier publishes of the channel must be confirmed, and the adapter must not
    /// use the channel until `done` is called with the receipts of the steps. After a refusal it must end the channel,
    /// or call `rollBack`.
    package func commit(_ name: Bytes, _ done: @escaping (Result<[Bytes], Refusal>) -> Void) {
        NamedTransactions.commit(name, in: [self], done)
    }

    /// Commits a transaction that has parts in several channels. The rules of `commit` apply to each channel, and if
    /// one of them ends before `done` is called, the adapter must end the others.
    package static func commit(
        _ name: Bytes, in channels: [NamedTransactions], _ done: @escaping (Result<[Bytes], Refusal>) -> Void
    ) {
        let parts = channels.compactMap { owner in owner.openTransactions[name].map { (owner: owner, recording: $0) } }
        guard !parts.isEmpty else { return done(.success([])) }
        let transactions = parts.map { $0.owner.channel.beginTransactions() }
        // One channel publishes all messages, because a queue is atomic only for the commands of one session.
        let publishingChannel = (parts.first { $0.recording.messageCount > 0 } ?? parts[0]).owner.channel
        func replay(from index: Int) {
            guard !parts.contains(where: { $0.owner.channel.hasEnded }) else { return }
            guard index == parts.count else {
                return parts[index].owner.replay(parts[index].recording, publishingIn: publishingChannel) { refusal in
                    if let refusal { done(.failure(refusal)) } else { replay(from: index + 1) }
                }
            }
            Transaction.commit(transactions) { refusal in
                if let refusal { return done(.failure(refusal)) }
                for part in parts { part.owner.finish(name) }
                done(.success(parts.flatMap(\.recording.receipts)))
            }
        }
        replay(from: 0)
    }

    /// Rolls back a refused commit as far as possible, so that the channel stays usable.
    package func rollBack(_ name: Bytes) {
        channel.transaction?.rollBack()
        finish(name)
    }

    private func finish(_ name: Bytes) {
        abort(name)
        channel.transaction = nil
        channel.publisher.confirms.mode = .confirming
    }

    /// Most publishes complete immediately. A loop replays them, because recursion would overflow the stack.
    private func replay(
        _ recording: Recording, publishingIn sender: GatewayChannel, _ done: @escaping (Refusal?) -> Void
    ) {
        while let next = recording.steps.popFirst() {
            release(next.size, of: recording)
            if let receipt = next.receipt { recording.receipts.append(receipt) }
            switch next.step {
            case .settle(let tag, let settlement):
                // An earlier cumulative step may have covered the delivery.
                guard !channel.subscriptions.unacked.isHeld(tag) else { continue }
                if removesRevoked(tag...tag, settlement) { return done(Transaction.revokedDelivery) }
                // The delivery may have been settled outside the transaction. Failing would lose the published result.
                guard !next.hadTarget || channel.subscriptions.hasUnsettled(in: tag...tag) else { continue }
                do { try channel.subscriptions.settle(delivery: tag, settlement) } catch { return done(error) }
            case .settleRange(let tags, let settlement, let annotations):
                if removesRevoked(tags, settlement) { return done(Transaction.revokedDelivery) }
                channel.subscriptions.settle(tags: tags, settlement, annotations: annotations)
            case .publish(let exchange, let key, let properties, let body, let format):
                var isLoopWaiting = true
                var isRouted = false
                sender.publisher.publish(body, to: exchange, key: key, properties: properties, format: format) {
                    [self] refusal in
                    if let refusal { return done(refusal) }
                    if next.hadTarget && sender.publisher.transaction.held.messages.last?.targetCount == 0 {
                        sender.transaction?.hasLostQueue = true
                    }
                    if isLoopWaiting { isRouted = true } else { replay(recording, publishingIn: sender, done) }
                }
                isLoopWaiting = false
                guard isRouted else { return }
                if sender.publisher.mustWait {
                    return sender.publisher.pacer.whenReady { [self] in replay(recording, publishingIn: sender, done) }
                }
            }
        }
        done(nil)
    }

    private func removesRevoked(_ tags: ClosedRange<UInt64>, _ settlement: Settlement) -> Bool {
        settlement.removesMessage && channel.subscriptions.wasRevoked(tags)
            && !channel.gateway.planted(.committedAfterTimeout)
    }

    private func reserve(_ size: Int, in recording: Recording) throws(Refusal) {
        try channel.publisher.transaction.checkRoom(
            messages: recording.steps.count, bytes: recording.size, adding: size)
        recording.size += size
        countedBytes += size
        channel.gateway.clientMemory.addTransactionBytes(size)
    }

    private func release(_ size: Int, of recording: Recording) {
        recording.size -= size
        countedBytes -= size
        channel.gateway.clientMemory.addTransactionBytes(-size)
    }

    func end() {
        for name in Array(openTransactions.keys) { abort(name) }
        invariant(countedBytes == 0, "the channel's transactions have released all of their memory")
    }
}

extension Access {
    /// Whether a queue of this name exists and outlives its consumers and its connection, unlike a reply queue.
    package func hasReplicatedQueue(named name: String) -> Bool {
        topology.queue(name, vhost: vhost)?.isTransient == false
    }
}
