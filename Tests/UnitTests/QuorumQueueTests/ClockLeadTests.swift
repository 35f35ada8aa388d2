import Primitives
import QuorumQueue
import StreamLog
import Testing

/// A queue whose time is ahead of the cluster's clock, because that clock was set back.
@Suite struct ClockLeadTests {
    @Test func pausesAndPostponementsEndByTheClustersClock() throws {
        var queue = try LimitedQueue { _ in }
        queue.index = 10_000
        try queue.send(.setClockLead(9_000))
        try queue.consume()
        try queue.send(.pause(until: WallTime(milliseconds: 1_500)))
        #expect(try queue.publish("1") == [])
        #expect(try queue.tick() == ["1"] && queue.index == 10_500)
        let consumer = try #require(queue.deliveries.last).consumer.number
        #expect(
            try queue.send(.postpone(consumer: consumer, 1...1, .unused, until: WallTime(milliseconds: 2_000))) == [])
        #expect(try queue.tick() == ["1"] && queue.index == 11_000)
        try queue.send(.pause(until: QueueMachine.indefinitely))
        #expect(queue.machine.pausedUntil == QueueMachine.indefinitely)
    }

    @Test func chunksGetTheClustersTimeButNeverAnEarlierOne() throws {
        var stream = StreamState(role: .history)
        func append(at time: UInt64, lead: UInt64) throws -> UInt64? {
            stream.begin(time: WallTime(milliseconds: time), lead: lead, term: Term(1), version: 9)
            stream.archive(0..<1, of: LogIndex(time))
            let chunkTime = stream.appended.last?.chunk.time.milliseconds
            var writer = ByteWriter()
            stream.encode(into: &writer)
            stream = try writer.withUnsafeBytes {
                var reader = ByteReader($0)
                return try StreamState(decoding: &reader)
            }
            return chunkTime
        }
        #expect(try append(at: 5_000, lead: 0) == 5_000)
        #expect(try append(at: 5_100, lead: 4_000) == 5_000)
        #expect(try append(at: 9_200, lead: 4_000) == 5_200)
    }
}
