import Primitives
import QuorumQueue
import Testing

@Suite struct LetterNumberTests {
    private let forward = Command.attach(consumer: 2, ConsumerOptions(takesDeadLetters: true))

    private func source() throws -> LimitedQueue {
        try LimitedQueue { ($0.hasDeadLetterExchange, $0.messageTTL) = (true, 0) }
    }

    private func numbers(_ queue: LimitedQueue) -> [UInt64] {
        queue.deliveries.flatMap { delivery in
            delivery.ordinals.map { Position(index: delivery.index, ordinal: $0).rawValue &+ delivery.letterOffset }
        }
    }

    @Test func aLetterKeepsItsNumberUntilItIsRevived() throws {
        var queue = try source()
        try queue.publish("a", "b")
        try queue.publish("c")
        try queue.send(forward)
        let first = numbers(queue)
        #expect(first == [first[0], first[0] + 1, first[0] + 2])
        let leave: [Command] = [.detach(consumer: 2), .return(consumer: 2, 1...3, .unused)]
        _ = try queue.apply(leave + [forward])
        #expect(numbers(queue) == first)
        try queue.configure { $0.maxLength = 0 }
        _ = try queue.apply(leave + [.reviveDeadLetters, forward])
        #expect(numbers(queue) == first.map { $0 + 3 })
    }

    /// The clock stands still, as it does after it has been far ahead.
    @Test func aLogThatLostItsEndReusesNoNumber() throws {
        let survivor = try source()
        let issued = try [1, 1_000_000_001].map { (term: UInt64) in
            var queue = survivor
            var effects: [QueueEffect] = []
            queue.index += 1
            let none = UnsafeRawBufferPointer(start: nil, count: 0)
            queue.machine.apply(
                Entry(
                    kind: .noop, group: GroupID(7), index: LogIndex(queue.index), term: Term(term), timestamp: .zero,
                    headers: none, bodies: none), into: &effects)
            try queue.send(forward)
            try queue.publish("a")
            return try #require(numbers(queue).first)
        }
        #expect(issued[0].distance(to: issued[1]).magnitude > 1 << 24)
    }

    @Test func aTargetDropsRecentRepeatsAndKeepsFewGaps() throws {
        var queue = Dialogue(settings: QueueSettings(version: 7))
        _ = queue.say(.session(session(1), 1), .open)
        let numbers = (1...3_000).map { UInt64($0) * 100 }
        for (offset, number) in (numbers + numbers.suffix(100)).enumerated() {
            var options = PublishOptions(publishingID: PublishingID(publisher: 1, number: number))
            options.isDeadLetter = true
            _ = queue.say(.session(session(1), UInt64(offset) + 2), .enqueue(1, options))
        }
        var writer = ByteWriter()
        queue.machine.encodeSnapshot(into: &writer)
        let size = writer.count
        #expect(queue.machine.messagesReady == 3_000 && size < 2_000)
    }
}
