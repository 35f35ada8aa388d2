import Messages
import Primitives
import QueueClient
import QuorumQueue
import Topology

/// Tracks the incremental sending of a publisher's `HeldPublishes` to their queues.
///
/// First, every message gets its publish number, and is returned or sent as a direct reply if that applies. Then each
/// queue gets its part of the messages, one batch at a time. A part that fits into one log entry is one batch.
final class Distribution {
    private struct Cursor {
        var part = 0
        var run = 0
        var offset = 0
    }

    /// Messages that go to one queue together.
    fileprivate struct Batch {
        let part: HeldPublishes.QueuePart
        var positions: [Int] = []
        var bytes = 0
        let beginsTransactionPart: Bool
        var endsTransactionPart = false
    }

    fileprivate let messages: [HeldPublishes.Message]
    private let parts: [HeldPublishes.QueuePart]
    /// Settles the transaction's acknowledgements, within the last batch.
    fileprivate let settle: (() -> Void)?
    /// The number of messages that have been assigned publish numbers. The numbers are consecutive.
    fileprivate var numberedCount = 0
    /// The publish number of the first message; 0 if publishes are not confirmed.
    fileprivate var firstTag: UInt64 = 0
    private var next = Cursor()

    init(_ held: HeldPublishes, settle: (() -> Void)? = nil) {
        messages = held.messages
        // Queues without a leader come last, so that the others do not wait for them.
        parts = held.parts.filter(\.session.hasLeader) + held.parts.filter { !$0.session.hasLeader }
        self.settle = settle
    }

    fileprivate var isComplete: Bool { numberedCount == messages.count && next.part == parts.count }

    fileprivate func takeBatch() -> Batch {
        precondition(numberedCount == messages.count && next.part < parts.count)
        var batch = Batch(part: parts[next.part], beginsTransactionPart: next.run == 0 && next.offset == 0)
        while next.run < batch.part.runs.count {
            let run = batch.part.runs[next.run]
            let position = run.lowerBound + next.offset
            let size = messages[position].size
            // The `TransactionPart` command must be in the same batch as the messages that it announces.
            let count = batch.positions.count + (batch.part.isAnnounced ? 2 : 1)
            let overhead = batch.part.isAnnounced ? QueueClient.overhead(ofCommands: count) : 0
            let fits = batch.bytes + size + overhead <= EntryHeader.sizeLimit && count <= EntryHeader.commandLimit
            guard fits || batch.positions.isEmpty else { return batch }
            batch.positions.append(position)
            batch.bytes += size
            next.offset += 1
            if next.offset == run.count { next = Cursor(part: next.part, run: next.run + 1) }
        }
        next = Cursor(part: next.part + 1)
        batch.endsTransactionPart = true
        return batch
    }
}

extension Publisher {
    /// Stores a message that has several targets. Starts a `Distribution` instead if the copies would exceed the work
    /// budget or the event loop's memory budget.
    func fanOut(_ targets: [RouteTarget], _ body: UnsafeRawBufferPointer) {
        let size = head.count + body.count
        let bytes = size * targets.count
        let work = PublishWorkBudget.copy(of: size) * targets.count
        guard work <= PublishWorkBudget.limit,
            bytes < LargeBodies.minSize || gateway.largeBodies.hasCapacity(forCopies: bytes)
        else {
            precondition(held.messages.isEmpty && flowControl.distribution == nil, "one message at a time")
            _ = held.append(publish, head, body, to: targets)
            flowControl.distribution = Distribution(held)
            return
        }
        gateway.flushing.workBudget.charge(work)
        // `QueueSession.publish` accounts for large bodies immediately.
        if body.count < LargeBodies.minSize { gateway.largeBodies.unflushed += bytes }
        store(targets, body)
    }

    /// Continues the current distribution until it completes, the work budget is spent or memory runs short.
    func distribute() {
        // The channel may end during a step, and the publisher's reference to it is unowned.
        withExtendedLifetime(channel) {
            while let distribution = flowControl.distribution {
                if distribution.isComplete {
                    flowControl.distribution = nil
                    releaseHeld()
                    releaseMemory()
                } else if gateway.flushing.workBudget.isSpent || !mayContinue() {
                    return
                } else if distribution.numberedCount < distribution.messages.count {
                    numberNext(of: distribution)
                } else {
                    send(distribution.takeBatch(), of: distribution)
                }
            }
        }
    }

    private func restore(_ message: HeldPublishes.Message) {
        publish = message.state
        head.restore(message.head, addressEnd: message.addressEnd)
        gateway.flushing.workBudget.charge(PublishWorkBudget.copy(of: message.size))
    }

    private func numberNext(of distribution: Distribution) {
        let message = distribution.messages[distribution.numberedCount]
        restore(message)
        let tag = nextTag(targets: message.targetCount)
        if distribution.numberedCount == 0 { distribution.firstTag = tag }
        precondition(tag == 0 || tag == distribution.firstTag + UInt64(distribution.numberedCount))
        distribution.numberedCount += 1
        message.body.withUnsafeBytes { body in
            if message.targetCount == 0 || publish.delayedCopy?.isAlsoReturned == true { returnOrDrop(body) }
            if let requester = message.requester { reply(body, to: requester, tag: tag) }
            if message.reachesBridge { publishToBridge(body, tag: tag, isOnlyTarget: message.targetCount == 1) }
        }
        if publish.trace != nil { channel.trackTrace([], tag: tag) }
    }

    private func send(_ batch: Distribution.Batch, of distribution: Distribution) {
        let session = currentSession(batch.part.session)
        let settlements = batch.endsTransactionPart ? batch.part.settlements : 0
        let (isAnnounced, isStaged) = (batch.part.isAnnounced, batch.part.isStaged)
        if isStaged {
            session.beginStaging()
        } else {
            session.beginGroup(
                commands: batch.positions.count + settlements + (isAnnounced ? 1 : 0),
                bytes: batch.beginsTransactionPart && batch.endsTransactionPart ? batch.part.bytes : batch.bytes)
        }
        if isAnnounced { announceTransactionPart(batch, of: distribution, in: session) }
        for position in batch.positions {
            let message = distribution.messages[position]
            restore(message)
            publish.unleasedRoute = nil
            let tag = distribution.firstTag == 0 ? 0 : distribution.firstTag + UInt64(position)
            publish.options.isInTransaction = isAnnounced || isStaged
            publish.options.isStaged = isStaged
            message.body.withUnsafeBytes { session.publish(self, $0, tag: tag) }
            if let trace = publish.trace { session.handle.trackTrace(trace) }
        }
        if distribution.isComplete, let settle = distribution.settle {
            if isStaged && settlements > 0 { session.stageSettlements() }
            settle()
        }
        if isStaged && batch.endsTransactionPart { session.commitStaged(messages: batch.part.messageCount) }
        session.endGroup()
        session.handle.updateUnansweredBytes()
        gateway.flushing.workBudget.charge(PublishWorkBudget.batch)
        if gateway.largeBodies.isFull { noteOverBudget(batch.bytes, at: session) }
    }

    private func announceTransactionPart(
        _ batch: Distribution.Batch, of distribution: Distribution, in session: QueueSession
    ) {
        guard batch.beginsTransactionPart else { return session.continueTransactionPart() }
        let rule = session.handle.workQueue?.jobRule
        let remainingMessages = batch.part.runs.joined().dropFirst(batch.positions.count).map {
            distribution.messages[$0]
        }
        let immediateMessages = remainingMessages.filter { message in
            message.state.options.delay == nil && message.state.options.publishingID == nil
                && message.head.withUnsafeBytes { head in
                    message.body.withUnsafeBytes { rule?.header(publishing: head, body: $0) == nil }
                }
        }
        session.beginTransactionPart(
            laterMessages: immediateMessages.count, laterBytes: immediateMessages.reduce(0) { $0 + $1.body.count })
    }

    /// Returns the session to use now. If the queue ended the idle session while the message waited, that session would
    /// treat the queue as deleted.
    private func currentSession(_ session: QueueSession) -> QueueSession {
        let group = session.handle.group
        guard channel.sessions[group] !== session, gateway.node.topology.queue(group: group) != nil else {
            return session
        }
        return channel.session(for: group)
    }
}
