import Primitives
import QuorumQueue
import StreamLog
import Testing

/// Transactions that span several entries. `LimitedQueue` also restores each state from a snapshot.
@Suite struct StagedTransactionTests {
    private func staged(_ base: PublishOptions = PublishOptions()) -> PublishOptions {
        var options = base
        (options.isInTransaction, options.isStaged) = (true, true)
        return options
    }

    @Test(arguments: [false, true], [nil, 9] as [UInt8?])
    func messagesAppearAtTheCommitInLogOrder(isGrouped: Bool, priority: UInt8?) throws {
        var queue = try LimitedQueue { $0.limits.grouping = isGrouped ? 1 : 0 }
        let plain = PublishOptions(priority: priority)
        try queue.publish("a1", options: plain)
        try queue.publish("a2", "a3", options: staged(plain))
        try queue.publish("a4", options: plain)
        try queue.publish("a5", options: staged(plain))
        #expect(queue.list(.ready) == ["a1", "a4"])
        try queue.send(.commit(messages: 3))
        try queue.publish("a6", options: plain)
        var delivered = try queue.consume(prefetch: 1)
        while delivered.count < 6, let next = try queue.ack(delivered[delivered.count - 1]).first {
            delivered.append(next)
        }
        #expect(delivered == ["a1", "a2", "a3", "a4", "a5", "a6"])
    }

    @Test(arguments: [.close, .commit(messages: 3)] as [Command])
    func incompleteTransactionIsDiscarded(end: Command) throws {
        var queue = try LimitedQueue { _ in }
        try queue.publish("a", "b", options: staged())
        #expect(!queue.machine.isEmpty)
        try queue.send(end)
        #expect(queue.machine.isEmpty && queue.outcomes == (end == .close ? [] : [.rejected(.full)]))
    }

    @Test(arguments: [2, 3] as [UInt64], [false, true])
    func lengthLimitAppliesToTheWholeAtTheCommit(limit: UInt64, deadLetters: Bool) throws {
        var queue = try LimitedQueue {
            ($0.maxLength, $0.hasDeadLetterExchange) = (limit, deadLetters)
            $0.overflow = deadLetters ? .rejectPublishDeadLetter : .rejectPublish
        }
        try queue.publish("a", options: staged())
        try queue.publish("b", options: staged())
        try queue.publish("c")
        try queue.send(.commit(messages: 2))
        #expect(queue.list(.ready) == (limit == 3 ? ["a", "b", "c"] : ["c"]))
        #expect(queue.outcomes.count == 1 && (queue.outcomes[0] == .rejected(.full)) == (limit == 2))
        #expect(queue.machine.messagesDead == (limit == 2 && deadLetters ? 2 : 0))
    }

    @Test(arguments: [false, true]) func settlementsWaitForTheCommit(isCommitted: Bool) throws {
        var queue = try LimitedQueue { _ in }
        try queue.publish("job")
        try queue.consume(prefetch: 1)
        try queue.publish("result", options: staged())
        try queue.send(.stageSettlements)
        #expect(try queue.ack("job") == [] && queue.list(.unacknowledged) == ["job"])
        try queue.send(isCommitted ? .commit(messages: 1) : .close)
        #expect(queue.list(.ready) + queue.list(.unacknowledged) == [isCommitted ? "result" : "job"])
    }

    @Test func keysAndDelaysCountFromTheCommit() throws {
        var queue = try LimitedQueue { _ in }
        let numbered = PublishOptions(publishingID: PublishingID(publisher: 1, number: 1))
        try queue.publish("old", job: job(.replace, 1))
        try queue.publish("replaces old", options: staged(), job: job(.replace, 1))
        try queue.publish("replaces newer", options: staged(), job: job(.replace, 2))
        try queue.publish("duplicate", options: staged(numbered))
        try queue.publish("delayed", options: staged(PublishOptions(delay: 2)))
        try queue.publish("newer", job: job(.replace, 2))
        try queue.publish("other", job: job(.replace, 3))
        try queue.publish("replaces other", job: job(.replace, 3))
        try queue.publish("original", options: numbered)
        try queue.send(.commit(messages: 4))
        #expect(queue.list(.delayed) == ["delayed"])
        #expect(try queue.consume() == ["replaces old", "replaces newer", "replaces other", "original"])
        #expect(queue.machine.jobKeyCount == 0)
    }

    @Test func streamAppendsOneChunkForEachEntryAtTheCommit() throws {
        var queue = try LimitedQueue { _ in }
        try queue.send(.leaderStream(EmbeddedStreamCommand(command: .create(initialOffset: 0))))
        _ = try queue.apply([.enqueue(2, staged()), .enqueue(1, length: 9, staged())])
        _ = try queue.apply([.enqueue(4, staged())])
        #expect(queue.machine.reportedReadyCount == 0)
        try queue.send(.commit(messages: 7))
        #expect(queue.machine.stream?.appended.map(\.chunk.recordCount) == [3, 4])
        #expect(queue.machine.stream?.appended.map(\.index.rawValue) == [queue.index - 2, queue.index - 1])
    }

    @Test func spoolOmitsStagedMessages() {
        var encoder = CommandEncoder()
        for command in [.session(session(1), 2), .enqueue(2, staged()), .commit(messages: 2)] as [Command] {
            encoder.add(command)
        }
        #expect(SpooledBatches.encode([encoder.take()], chunkLimit: 500).isEmpty)
    }
}
