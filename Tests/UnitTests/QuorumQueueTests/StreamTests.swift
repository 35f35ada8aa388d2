import Primitives
import QuorumQueue
import StreamLog
import Testing

extension Command {
    fileprivate static func client(_ command: StreamCommand) -> Command {
        .stream(EmbeddedStreamCommand(command: command))
    }
    fileprivate static func leader(_ command: StreamCommand) -> Command {
        .leaderStream(EmbeddedStreamCommand(command: command))
    }
}

extension QueueHarness {
    /// The offsets that the last entry has appended, with the entry that holds their messages.
    fileprivate var appended: [String] {
        (machine.stream?.appended ?? []).map {
            "\($0.chunk.firstOffset)..<\($0.chunk.endOffset) of \($0.index.rawValue)"
        }
    }
}

@Suite struct StreamTests {
    private let a = session(1)
    private let b = session(1, node: 2)

    @Test func streamAppendsEachMessageOnceAndKeepsNoEntryLive() {
        var stream = QueueHarness()
        _ = stream.apply(
            .session(a, 1), .open, .client(.create(initialOffset: 10)), .enqueue(2), .enqueue(1, length: 5))
        #expect(stream.appended == ["10..<13 of 1"])
        #expect(stream.apply(.session(a, 4), .enqueue(3)) == [.applied(a, through: 6)])
        #expect(stream.appended == ["13..<14 of 2"])
        _ = stream.apply(.session(b, 1), .open, .client(.create(initialOffset: 0)))
        #expect(stream.appended.isEmpty && stream.machine.liveIndices.isEmpty)
        #expect(stream.machine.reportedReadyCount == 4 && stream.machine.messagesReady == 0)
    }

    @Test(arguments: [8, 9] as [UInt32])
    func messagesOfAStreamPreventASealFromVersion9(version: UInt32) {
        var stream = QueueHarness()
        _ = stream.apply(.upgrade(version), .session(a, 1), .open, .client(.create(initialOffset: 0)), .enqueue(1))
        _ = stream.apply(.session(a, 4), .seal(.ifEmpty))
        #expect(stream.machine.isSealed == (version == 8))
    }

    @Test func archiveKeepsMessagesInAcknowledgementOrder() {
        var queue = QueueHarness()
        _ = queue.apply(.session(a, 1), .open, .enqueue(5), .attach(consumer: 1, ConsumerOptions()))
        _ = queue.apply(.session(a, 8), .settle(consumer: 1, 1...1), .leader(.keepHistory(true)))
        #expect(queue.appended.isEmpty)
        _ = queue.apply(
            .session(a, 9), .settle(consumer: 1, 4...5), .discard(consumer: 1, 3...3), .settle(consumer: 1, 1...3))
        #expect(queue.appended == ["0..<2 of 1", "2..<3 of 1"])
        _ = queue.apply(.leader(.keepHistory(false)), .session(a, 12), .enqueue(1))
        _ = queue.apply(.session(a, 13), .settle(consumer: 1, 6...6))
        #expect(queue.appended.isEmpty && queue.machine.stream?.status.recordCount == 3)
    }

    @Test func theConsumersOfAnExpiredSessionLeaveTheirGroups() throws {
        var stream = QueueHarness()
        let join = Command.client(.join(group: "g", consumer: 1, partition: nil))
        _ = stream.apply(.session(a, 1), .open, .client(.create(initialOffset: 0)), join, .session(b, 1), .open, join)
        var writer = ByteWriter()
        stream.machine.encodeSnapshot(into: &writer)
        let restored = try QueueMachine(snapshot: writer.take(), settings: QueueSettings())
        #expect(restored.stateHash() == stream.machine.stateHash())
        stream.machine = restored
        _ = stream.apply(.gatewayDown(NodeID(1)))
        #expect(stream.machine.stream?.groups.status(of: "g")?.active.session == StreamSessionID(a))
        _ = stream.apply(.gatewayExpired(NodeID(1)))
        #expect(stream.machine.stream?.groups.status(of: "g")?.active.session == StreamSessionID(b))
    }
}
