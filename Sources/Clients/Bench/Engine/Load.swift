package import NIOCore
import NIOPosix
import Primitives

/// What the clients of one run share: its queues, its bodies and its ledger. It lives on its event loop.
package final class Load: @unchecked Sendable {
    /// Nothing else runs on these loops, so that nothing delays a timestamp.
    private static let loops = Array(MultiThreadedEventLoopGroup(numberOfThreads: 2).makeIterator())
    package static var eventLoop: any EventLoop { loops[0] }

    package let queues: [String]
    /// One for each size.
    let bodies: [MessageBody]
    let buffers: [UnsafeMutableRawBufferPointer]
    let run: UInt32
    /// Another loop than that of the consumers if the load is to saturate a broker.
    let publisherLoop: any EventLoop
    package var ledger: Ledger
    /// Indexed like `queues`; nil for a queue that is no stream.
    package var streams: [OffsetChecker?]
    /// Whether the queues may have messages of other programs or runs, which are then consumed without a check.
    package var ignoresStrangers = false
    package internal(set) var clients: [LoadClient] = []
    /// Grows with every confirm and every received message.
    package internal(set) var progress: UInt64 = 0
    private var groupCount: Int
    /// Both belong to `publisherLoop`.
    private var connectionCount: UInt32
    private var unrecordedEvents: [Ledger.Event] = []
    private let isSplit: Bool

    /// - Parameter ledger: that of an earlier process, which this load continues.
    package init(queues: [String], sizes: [Int], ledger: Ledger? = nil, isSplit: Bool = false) {
        (self.queues, self.isSplit) = (queues, isSplit)
        bodies = sizes.map(MessageBody.init)
        buffers = bodies.map { $0.makeBuffer() }
        run = ledger?.run ?? .random(in: 0...bodies[0].highestRun)
        self.ledger = ledger ?? Ledger(run: run, queues: queues.count)
        publisherLoop = Self.loops[isSplit ? 1 : 0]
        streams = queues.map { _ in nil }
        (groupCount, connectionCount) = (queues.count, UInt32(self.ledger.connectionCount))
    }

    deinit { for buffer in buffers { buffer.deallocate() } }

    /// A name that no other run has.
    package static func uniqueName(_ prefix: String) -> String {
        prefix + String(UInt64.random(in: 1 << 44..<1 << 48), radix: 16)
    }

    /// Returns the first of `count` new ordering groups. The first group of all is that of the first stream, and so on.
    package func reserveGroups(_ count: Int) -> Int { exchange(&groupCount, with: groupCount + count) }

    /// Nil if the body is corrupt.
    package func stamp(of body: UnsafeRawBufferPointer) -> MessageStamp? {
        for format in bodies where format.size == body.count { return format.read(body) }
        return nil
    }

    func isStranger(_ body: UnsafeRawBufferPointer) -> Bool {
        ignoresStrangers && !withUnsafeBytes(of: run.littleEndian) { body.starts(with: $0) }
    }

    func openConnection(to queue: Int?) -> UInt32 {
        record(.opened(queue: queue))
        return exchange(&connectionCount, with: connectionCount + 1)
    }

    func record(_ event: Ledger.Event) {
        guard !isSplit else { return unrecordedEvents.append(event) }
        ledger.record(event)
        if case .confirmed = event { progress += 1 }
    }

    /// Runs `body` on the event loop, once the ledger has everything that the publishers have done.
    @discardableResult
    package func ask<Value: Sendable>(_ body: @escaping @Sendable () throws -> Value) async throws -> Value {
        let events = isSplit ? try await publisherLoop.submit { exchange(&self.unrecordedEvents, with: []) }.get() : []
        return try await Self.eventLoop.submit { [self] in
            for event in events { ledger.record(event) }
            progress += UInt64(events.count)
            return try body()
        }.get()
    }

    /// Polls a condition every few milliseconds, and returns false after `seconds`. The clients take their own
    /// timestamps, so polling does not affect them.
    ///
    /// - Parameter sinceProgress: whether each confirm or delivery restarts the time.
    @discardableResult
    package func wait(
        seconds: Double, sinceProgress: Bool = false, until condition: @escaping @Sendable () -> Bool
    ) async throws -> Bool {
        var (since, lastProgress) = (Instant.now(), UInt64.max)
        while true {
            let (isMet, progress) = try await ask { (condition(), self.progress) }
            if isMet { return true }
            if sinceProgress, exchange(&lastProgress, with: progress) != progress { since = .now() }
            guard (Instant.now() - since).inSeconds < seconds else { return false }
            try await pause(seconds: 0.003)
        }
    }

    package var largestBody: Int { buffers.map(\.count).max() ?? 0 }
    package var areStreamsRead: Bool { streams.allSatisfy { $0?.isCaughtUp ?? true } }
    package var lastError: String? { clients.lazy.compactMap(\.lastError).first }

    /// The totals, in which every message that is still owed counts as lost.
    package var integrity: Integrity {
        var result = ledger.integrity
        result.firstLost = ledger.pendingSends().first { _ in true }?.sequence
        result.offsets = OffsetFindings.sum(streams.compactMap { $0?.findings(now: .now()) })
        return result
    }

    package func close() async {
        let clients = (try? await ask { self.clients }) ?? []
        await withDiscardingTaskGroup { tasks in for client in clients { tasks.addTask { await client.close() } } }
    }
}
