import LogStore
import Primitives
import QueueClient
import QuorumQueue
import Replication
import Testing

/// Deliveries out of log order read single bodies.
@Suite struct ScatteredReadTests {
    private static let messages = 640

    private static func body(_ number: Int) -> Bytes { Bytes(String(repeating: "\(1_000 + number)", count: 250)) }

    /// Publishes 20 entries of 32 messages, checks their delivery, and returns the bytes read per delivered byte.
    private func drain(priorities: Int, prepare: (ToyNodes) -> Void = { _ in }) throws -> (Double, ToyNodes) {
        var configuration = ShardConfiguration()
        configuration.cacheLimit = 100_000
        configuration.readAhead = 32_000
        let nodes = ToyNodes.withVirtualHost(configuration)
        let toy = ToyClient(try nodes.queue(), nodes)
        for number in 0..<Self.messages {
            var options = PublishOptions()
            options.priority = UInt8(priorities - 1 - number % priorities)
            _ = toy.client.publish(toy.session, options, length: 1_000) {
                $0.copyBytes(from: Self.body(number).toArray())
            }
            if number % 32 == 31 { toy.run() }
        }
        nodes.advance(milliseconds: 30)
        prepare(nodes)
        nodes.bytesRead = (0, 0)
        var received: [Bytes] = []
        nodes.onLeaderMessage = { message, _, _ in
            guard case .events(let batch) = message else { return }
            for case .deliver(_, _, _, _, let bodies) in batch.events { received += bodies }
        }
        _ = toy.client.attach(toy.session, consumer: 1, options: ConsumerOptions(prefetch: 1_000))
        toy.run()
        nodes.advance(milliseconds: 100)
        let order = (0..<priorities).flatMap { stride(from: $0, to: Self.messages, by: priorities) }
        #expect(received == order.map(Self.body))
        return (Double(nodes.bytesRead.whole + nodes.bytesRead.partial) / Double(Self.messages * 1_000), nodes)
    }

    @Test func interleavedPrioritiesReadLittleMoreThanTheyDeliver() throws {
        let (ratio, nodes) = try drain(priorities: 32)
        #expect(ratio < 1.5 && nodes.bytesRead.partial > 0)
        nodes.advance(seconds: 3)
        #expect(nodes[1].inspector.memoryUse.readBuffers == 0)
    }

    @Test func aDrainInLogOrderReadsWholeEntries() throws {
        let (ratio, nodes) = try drain(priorities: 1)
        #expect(ratio < 1.1 && nodes.bytesRead.whole > 0 && nodes.bytesRead.partial == 0)
    }

    /// The offsets are in the header's length, its index, the command headers and a body.
    @Test(arguments: [9, 24, 100, 5_000])
    func wrongBytesAreReadAgainAsAWholeEntry(offset: Int) throws {
        let intact = try drain(priorities: 32).1
        let nodes = try drain(priorities: 32) { $0.corruptOffsetInPartialReads = offset }.1
        #expect(nodes.bytesRead.whole > intact.bytesRead.whole)
    }

    @Test func layoutCacheHitsEvenIfBacklogExceedsIt() {
        let layout = BodyLayout(headersLength: 0, capacity: 0)
        var cache = BodyLayoutCache(limit: 100 * layout.byteCount)
        var hits = 0
        for step: UInt64 in 0..<1_200 {
            let location = EntryLocation(
                group: GroupID(7), index: LogIndex(step % 120), term: Term(1), segment: 1, offset: 1, length: 1,
                checksum: 0)
            if cache.layout(for: .init(location), now: .zero) != nil { hits += 1 }
            cache.insert(layout, for: .init(location), now: .zero)
        }
        #expect(hits > 500 && cache.byteCount == 100 * layout.byteCount)
        cache.expire(now: cache.expiry)
        #expect(cache.byteCount == 0 && cache.expiry == .distantFuture)
    }
}
