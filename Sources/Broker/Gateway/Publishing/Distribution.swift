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
    private struct Batch {
        let part: HeldPublishes.QueuePart
        var positions: [Int] = []
        var bytes = 0
        let beginsTransactionPart: Bool
        var endsTransactionPart = false
    }

    private let messages: [HeldPublishes.Message]
    private let parts: [HeldPublishes.QueuePart]
    /// Settles the transaction's acknowledgements, within the last batch.
    private let settle: (() -> Void)?
    /// The number of messages that have been assigned publish numbers. The numbers are consecutive.
    private var numberedCount = 0
    /// The publish number of the first message; 0 if publishes are not confirmed.
    private var firstTag: UInt64 = 0
    private var next = Cursor()

    init(_ held: HeldPublishes, settle: (() -> Void)? = nil) {
        messages = held.messages
        // Queues without a leader come last, so that the others do not wait for them.
        parts = held.parts.filter(\.session.hasLeader) + held.parts.filter { !$0.session.hasLeader }
        self.settle = settle
    }

    var isComplete: Bool { numberedCount == messages.count && next.part == parts.count }

    private func takeBatch() -> Batch {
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

    func advance(_ publisher: Publisher) {
        if numberedCount < messages.count { numberNext(publisher) } else { send(takeBatch(), from: publisher) }
    }

    private func numberNext(_ publisher: Publisher) {
        let message = messages[numberedCount]
        publisher.message.restore(message)
        let tag = publisher.confirms.nextTag(for: publisher.message, targets: message.targetCount)
        if numberedCount == 0 { firstTag = tag }
        precondition(tag == 0 || tag == firstTag + UInt64(numberedCount))
        numberedCount += 1
        message.body.withUnsafeBytes { body in
            if message.targetCount == 0 || message.state.delayedCopy?.isAlsoReturned == true {
                publisher.returnOrDrop(body)
            }
            if let requester = message.requester { publisher.reply(body, to: requester, tag: tag) }
            if message.reachesBridge {
                publisher.publishToBridge(body, tag: tag, isOnlyTarget: message.targetCount == 1)
            }
        }
        if message.state.trace != nil { publisher.channel.trackTrace([], tag: tag) }
    }

    private func send(_ batch: Batch, from publisher: Publisher) {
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
        if isAnnounced { announceTransactionPart(batch, in: session) }
        for position in batch.positions {
            let message = messages[position]
            publisher.message.restore(message)
            publisher.message.join(batch.part)
            let tag = firstTag == 0 ? 0 : firstTag + UInt64(position)
            message.body.withUnsafeBytes { session.publish(publisher, $0, tag: tag) }
            if let trace = message.state.trace { session.handle.trackTrace(trace) }
        }
        if isComplete, let settle {
            if isStaged && settlements > 0 { session.stageSettlements() }
            settle()
        }
        if isStaged && batch.endsTransactionPart { session.commitStaged(messages: batch.part.messageCount) }
        session.endGroup()
        session.handle.updateUnansweredBytes()
        publisher.gateway.flushing.workBudget.charge(PublishWorkBudget.batch)
        if publisher.gateway.largeBodies.isFull { publisher.pacer.noteOverBudget(batch.bytes, at: session) }
    }

    private func announceTransactionPart(_ batch: Batch, in session: QueueSession) {
        guard batch.beginsTransactionPart else { return session.continueTransactionPart() }
        let rule = session.handle.workQueue?.jobRule
        let remainingMessages = batch.part.runs.joined().dropFirst(batch.positions.count).map { messages[$0] }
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
        let (group, channel) = (session.handle.group, session.channel)
        guard channel.sessions[group] !== session, channel.gateway.node.topology.queue(group: group) != nil else {
            return session
        }
        return channel.session(for: group)
    }
}
