package import Messages
package import Primitives
package import QuorumQueue

/// The open transactions of a confirming channel whose protocol names them and lets several be open at a time.
///
/// Their steps are only recorded. A commit replays them through a ``Transaction``, so it has the same guarantees, and
/// it is the commit that reports a missing permission or an unknown delivery.
package final class NamedTransactions {
    package enum Step {
        case publish(exchange: String, key: String, properties: Bytes, body: Bytes, format: MessageFormat = .amqp091)
        /// See ``SubscriptionTable/settle(delivery:_:)``.
        case settle(tag: UInt64, Settlement)
        /// Settles those of the deliveries that are still unsettled at the commit.
        case settleRange(ClosedRange<UInt64>, Settlement, annotations: [Annotation])
    }

    private final class Recording {
        var steps = Ring<(step: Step, receipt: Bytes?, size: Int)>()
        var size = 0
        var receipts: [Bytes] = []
    }

    /// The most transactions that a channel can have open.
    private static let openLimit = 1_024
    /// An estimate of the memory that a step or a transaction needs besides its bytes.
    private static let overhead = 128

    /// The channel owns this object.
    private unowned let channel: GatewayChannel
    private var open: [Bytes: Recording] = [:]
    /// The bytes that are counted in `ClientMemory`.
    private(set) var countedBytes = 0

    init(_ channel: GatewayChannel) { self.channel = channel }

    package func isOpen(_ name: Bytes) -> Bool { open[name] != nil }

    /// Opens a transaction whose name is not in use.
    package func begin(_ name: Bytes) throws(Refusal) {
        guard open.count < NamedTransactions.openLimit else {
            throw .notAllowed("a connection can have at most \(NamedTransactions.openLimit) open transactions")
        }
        let recording = Recording()
        try reserve(name.count + NamedTransactions.overhead, in: recording)
        open[name] = recording
    }

    /// Records a step of an open transaction.
    ///
    /// - Parameter receipt: a value that the commit hands back.
    package func add(_ step: Step, receipt: Bytes?, to name: Bytes) throws(Refusal) {
        guard let recording = open[name] else { return }
        var size = NamedTransactions.overhead
        if case .settleRange(_, _, let annotations) = step { size += annotations.size }
        if case .publish(let exchange, let key, let properties, let body, _) = step {
            try channel.publisher.checkSize(UInt64(body.count))
            size += exchange.utf8.count + key.utf8.count + properties.count + body.count
            if let alarm = channel.broker.alarms.reason { channel.connection.blockForAlarm(alarm, size: size) }
        }
        try reserve(size + (receipt?.count ?? 0), in: recording)
        recording.steps.append((step, receipt, size))
    }

    package func abort(_ name: Bytes) {
        if let recording = open.removeValue(forKey: name) { release(recording.size, of: recording) }
    }

    /// Commits an open transaction. All earlier publishes of the channel must be confirmed, and the adapter must not
    /// use the channel until `done` is called with the receipts of the steps. After a refusal it must end the channel,
    /// or call `rollBack`.
    package func commit(_ name: Bytes, _ done: @escaping (Result<[Bytes], Refusal>) -> Void) {
        guard let recording = open[name] else { return done(.success([])) }
        let transaction = channel.beginTransactions()
        replay(recording) { [self] refusal in
            if let refusal { return done(.failure(refusal)) }
            transaction.commit { [self] refusal in
                if let refusal { return done(.failure(refusal)) }
                finish(name)
                done(.success(recording.receipts))
            }
        }
    }

    /// Undoes what can be undone of a commit that was refused, so that the channel can go on.
    package func rollBack(_ name: Bytes) {
        channel.transaction?.rollBack()
        finish(name)
    }

    private func finish(_ name: Bytes) {
        abort(name)
        channel.transaction = nil
        channel.publisher.mode = .confirming
    }

    /// Most publishes complete immediately. They are replayed by the loop, because recursion would exhaust the stack.
    private func replay(_ recording: Recording, _ done: @escaping (Refusal?) -> Void) {
        while let (step, receipt, size) = recording.steps.popFirst() {
            release(size, of: recording)
            if let receipt { recording.receipts.append(receipt) }
            switch step {
            case .settle(let tag, let settlement):
                do { try channel.subscriptions.settle(delivery: tag, settlement) } catch { return done(error) }
            case .settleRange(let tags, let settlement, let annotations):
                channel.subscriptions.settle(tags: tags, settlement, annotations: annotations)
            case .publish(let exchange, let key, let properties, let body, let format):
                var (isLoopWaiting, isRouted) = (true, false)
                channel.publisher.publish(body, to: exchange, key: key, properties: properties, format: format) {
                    [self] refusal in
                    if let refusal { return done(refusal) }
                    if isLoopWaiting { isRouted = true } else { replay(recording, done) }
                }
                isLoopWaiting = false
                guard isRouted else { return }
                if channel.publisher.mustWait {
                    return channel.publisher.whenReady { [self] in replay(recording, done) }
                }
            }
        }
        done(nil)
    }

    private func reserve(_ size: Int, in recording: Recording) throws(Refusal) {
        try channel.publisher.checkTransaction(messages: recording.steps.count, bytes: recording.size, adding: size)
        recording.size += size
        countedBytes += size
        channel.broker.clientMemory.addTransactionBytes(size)
    }

    private func release(_ size: Int, of recording: Recording) {
        recording.size -= size
        countedBytes -= size
        channel.broker.clientMemory.addTransactionBytes(-size)
    }

    func end() {
        for name in Array(open.keys) { abort(name) }
    }
}
