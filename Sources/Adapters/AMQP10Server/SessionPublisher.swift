import AMQP10
import Gateway
import Messages
import Primitives

/// Publishes the messages of a session's links, and turns their confirms into dispositions.
///
/// Every message is published with a confirm, even a settled one, because a link's credit is renewed by confirms.
final class SessionPublisher {
    /// Messages of one link with consecutive publish numbers and delivery IDs.
    fileprivate struct Run {
        let link: PublishingLink
        let first: IncomingDelivery
        let firstNumber: UInt64
        let isForTopic: Bool
        var count: UInt64 = 1
        var confirmedCount: UInt64 = 0

        var end: UInt64 { firstNumber + count }
    }

    private static let minCompactionThreshold = 1_024

    /// The session owns this object.
    private unowned let session: Session
    private let publisher: Publisher
    private let writer: FrameWriter
    /// By ascending publish number. Confirms come in any order, so runs in the middle may be complete.
    private var runs = Ring<Run>()
    private var compactionThreshold = SessionPublisher.minCompactionThreshold
    /// Continues a commit once all earlier publishes are confirmed.
    private var afterConfirms: (() -> Void)?

    init(_ session: Session) {
        self.session = session
        publisher = session.channel.publisher
        writer = session.connection.writer
    }

    /// Publishes a message, or adds it to its transaction. An asynchronous refusal goes to `link.refuse`.
    func publish(
        _ message: UnsafeRawBufferPointer, _ arrived: InboundAMQP10Message, to target: PublishAddress,
        _ delivery: IncomingDelivery, transaction: Bytes?, on link: PublishingLink
    ) throws(Refusal) {
        writer.resetScratch()
        arrived.appendBrokerProperties(to: &writer.scratch)
        if let transaction {
            let step = NamedTransactions.Step.publish(
                exchange: target.exchange, key: target.key, properties: writer.scratch.take().compacted(),
                body: Bytes(copying: message), format: .amqp10)
            return try session.channel.namedTransactions.add(
                step, receipt: nil, to: transaction, hadQueue: link.hadReplicatedQueue)
        }
        let number = publisher.confirms.nextNumber
        publisher.confirms.expectsConfirms = !delivery.isSettled
        let congestedCountBefore = publisher.congestion.messageCount
        link.creditWindow.note(messageSize: message.count)
        if link.unconfirmed == 0 { link.creditWindow.isCongested = false }
        // A direct reply to this connection uses the scratch buffer too, so the properties are moved out of it.
        var properties = ByteWriter()
        swap(&properties, &writer.scratch)
        defer { swap(&properties, &writer.scratch) }
        let continuation = try properties.withUnsafeBytes { properties throws(Refusal) in
            try publisher.publishInPlace(
                message, to: target.exchange, key: target.key, properties: properties, format: .amqp10,
                age: session.frameAge)
        }
        if session.gateway.planted(.acceptedBeforeStore) {
            link.answer(delivery, count: 1, .accepted)
        } else {
            track(number, delivery, isForTopic: target.isTopic, on: link)
        }
        noteCongestion(since: congestedCountBefore, on: link)
        guard let continuation else { return }
        session.pause()
        continuation { [self, session] refusal in
            noteCongestion(since: congestedCountBefore, on: link)
            if let refusal, publisher.confirms.nextNumber == number {
                untrackLast()
                link.refuse(delivery, refusal)
            }
            session.unpause()
        }
    }

    @inline(__always)
    private func noteCongestion(since count: UInt64, on link: PublishingLink) {
        guard publisher.congestion.messageCount != count else { return }
        link.creditWindow.isCongested = true
        link.updateCredit()
    }

    private func track(_ number: UInt64, _ delivery: IncomingDelivery, isForTopic: Bool, on link: PublishingLink) {
        link.unconfirmed += 1
        if !runs.isEmpty, runs[runs.count - 1].extend(number, delivery, isForTopic: isForTopic, on: link) { return }
        runs.append(Run(link: link, first: delivery, firstNumber: number, isForTopic: isForTopic))
        guard runs.count >= compactionThreshold else { return }
        // Drop completed runs, so that one queue without a leader does not keep all later runs in memory.
        var incompleteRuns = Ring<Run>()
        while let run = runs.popFirst() { if run.confirmedCount < run.count { incompleteRuns.append(run) } }
        runs = incompleteRuns
        compactionThreshold = max(SessionPublisher.minCompactionThreshold, 2 * incompleteRuns.count)
    }

    private func untrackLast() {
        guard var last = runs.popLast() else { return }
        last.link.unconfirmed -= 1
        last.count -= 1
        if last.confirmedCount < last.count { runs.append(last) }
    }

    // MARK: Confirms

    func processConfirms() {
        // During a commit, the transaction consumes the confirms.
        guard !session.hasEnded, session.channel.transaction == nil else { return }
        publisher.confirms.take(answer)
        while let first = runs.first, first.confirmedCount == first.count { runs.popFirst() }
        if publisher.confirms.unconfirmed == 0 { afterConfirms.take()?() }
    }

    private func answer(_ answer: ConfirmAnswer) {
        var (low, high) = (0, runs.count)
        while low < high {
            let middle = (low + high) / 2
            if runs[middle].end <= answer.tags.lowerBound { low = middle + 1 } else { high = middle }
        }
        while low < runs.count, runs[low].firstNumber <= answer.tags.upperBound {
            let run = runs[low]
            let first = max(run.firstNumber, answer.tags.lowerBound)
            let count = min(run.end, answer.tags.upperBound + 1) - first
            runs[low].confirmedCount += count
            var delivery = run.first
            delivery.id &+= UInt32(truncatingIfNeeded: first - run.firstNumber)
            run.link.unconfirmed -= Int(count)
            run.link.answer(delivery, count: UInt32(count), DeliveryState(answer.outcome, isForTopic: run.isForTopic))
            run.link.updateCredit()
            low += 1
        }
    }

    func whenConfirmed(_ action: @escaping () -> Void) {
        afterConfirms = action
        processConfirms()
    }

    /// Sends the dispositions of confirmed messages, and drops the other runs.
    func end() {
        afterConfirms = nil
        processConfirms()
        runs.removeAll()
    }
}

extension SessionPublisher.Run {
    /// Adds the next message, if it continues the run.
    fileprivate mutating func extend(
        _ number: UInt64, _ delivery: IncomingDelivery, isForTopic: Bool, on link: PublishingLink
    ) -> Bool {
        guard self.link === link, number == end, delivery.id == first.id &+ UInt32(truncatingIfNeeded: count),
            delivery.isSettled == first.isSettled, isForTopic == self.isForTopic
        else { return false }
        count += 1
        return true
    }
}

extension DeliveryState {
    fileprivate init(_ outcome: PublishOutcome, isForTopic: Bool) {
        switch outcome {
        case .stored: self = .accepted
        case .unroutable: self = isForTopic ? .accepted : .released
        case .refused(let reason):
            let info = [AMQP10Value.Pair(.symbol("reason"), .symbol(reason == .queueFull ? "maxlen" : "unavailable"))]
            let condition: AMQP10Error.Condition =
                switch reason {
                case .queueFull: .resourceLimitExceeded
                case .queueDeleted: .resourceDeleted
                case .unavailable, .staleRoute: .internalError
                }
            self = .rejected(AMQP10Error(condition, reason.description, info: info))
        }
    }
}
