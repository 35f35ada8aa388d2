import Foundation
import LogStore
import Primitives
import Synchronization
import Testing

/// Returns an unused temporary path.
private func newDirectory() -> String {
    FileManager.default.temporaryDirectory.appending(path: "logstore-\(UUID())").path()
}

/// Collects values from callback threads so that the test can await them.
private final class Inbox<Element: Sendable>: Sendable {
    private let items = Mutex<[Element]>([])
    private let arrived: AsyncStream<Void>
    private let signal: AsyncStream<Void>.Continuation

    init() { (arrived, signal) = AsyncStream.makeStream(bufferingPolicy: .unbounded) }

    func add(_ new: [Element]) {
        items.withLock { $0 += new }
        signal.yield()
    }

    var all: [Element] { items.withLock { $0 } }

    func wait(for count: Int) async -> [Element] { await wait { $0.count >= count } }

    /// Waits until the collected items satisfy `condition`, and returns them.
    func wait(until condition: ([Element]) -> Bool) async -> [Element] {
        var iterator = arrived.makeAsyncIterator()
        while true {
            let items = all
            if condition(items) { return items }
            await iterator.next()
        }
    }
}

/// A host that callbacks and the test share.
private final class SharedModel: Sendable {
    private let model = Mutex(LogModel())

    func records(_ make: (inout LogModel) -> [LogRecord]) -> [LogRecord] { model.withLock { make(&$0) } }
    func completed(_ completions: [LogCompletion]) { model.withLock { $0.completed(completions) } }
    func relocated(_ relocations: [Relocation]) { model.withLock { $0.relocated(relocations) } }
    func isLive(_ locations: [EntryLocation]) -> [Bool] { model.withLock { $0.isLive(locations) } }
    func takeReleases() -> [SegmentRelease] { model.withLock { $0.takeReleases() } }
    func location(_ index: UInt64) -> EntryLocation? {
        model.withLock { $0.locations[LogModel.Key(group: 1, index: index)] }
    }
    /// Returns whether the recovered log has the same groups and entry locations as the host.
    func holds(_ store: RecoveredDirectory) -> Bool {
        let found = LogModel(store, nextGroup: 1)
        return model.withLock { $0.groups == found.groups && $0.locations == found.locations }
    }
}

@Suite struct ShellTests {
    private let configuration = LogConfiguration(segmentSize: 64 << 10, firstSegmentSize: 64 << 10)

    @Test func writerCompletesInOrderAndReaderReturnsEntries() async throws {
        let directory = newDirectory()
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let completions = Inbox<LogCompletion>()
        let failures = Inbox<LogStoreFailure>()
        let count: UInt64 = 300
        do {
            let disk = try FileDisk(path: directory)
            var random = SystemRandomNumberGenerator()
            let (log, store) = try NodeLog.open(disk: disk, configuration: configuration, randomness: &random)
            #expect(store.isFresh)
            let writer = LogWriter(
                log: log, onCompletion: { completions.add($0) }, onFailure: { failures.add([$0]) })
            for index in 1...count { writer.submit([.entry(entry(index, size: 900))], ticket: index) }
            let done = await completions.wait(for: Int(count))
            #expect(done.map(\.ticket) == Array(1...count))
            #expect(writer.totals.syncs.counts.reduce(0, +) > 0 && writer.totals.bytes > count * 900)
            writer.shutdown()
            writer.submit([.entry(entry(count + 1))], ticket: count + 1)
            #expect(completions.all.count == Int(count) && failures.all.isEmpty)
        }
        let disk = try FileDisk(path: directory)
        var random = SystemRandomNumberGenerator()
        let (log, store) = try NodeLog.open(disk: disk, configuration: configuration, randomness: &random)
        defer { log.close() }
        #expect(store.report.cleanStop && store.incarnation == Incarnation(2))
        let entries = try #require(store.group(7)?.entries)
        #expect(entries == completions.all.flatMap(\.locations))

        let reader = LogReader(disk: disk)
        let results = Inbox<Result<Entry, EntryReadFailure>>()
        reader.submit(entries) { results.add($0) }
        let read = await results.wait(for: entries.count)
        for (index, result) in read.enumerated() {
            #expect(try result.get().bytes == entry(UInt64(index) + 1, size: 900).bytes)
        }
        reader.shutdown()
    }

    @Test func writerReclaimsSegmentsInBackground() async throws {
        let directory = newDirectory()
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let completions = Inbox<LogCompletion>()
        let failures = Inbox<LogStoreFailure>()
        let retirements = Inbox<UInt32>()
        let model = SharedModel()
        // More than a MiB is released, which wakes the writer.
        let count: UInt64 = 900
        var configuration = configuration
        configuration.frameLimit = 16 << 10
        configuration.growthLimit = 64 << 10
        do {
            let disk = try FileDisk(path: directory)
            let reader = LogReader(disk: disk)
            var random = SystemRandomNumberGenerator()
            let (log, _) = try NodeLog.open(disk: disk, configuration: configuration, randomness: &random)
            let writer = LogWriter(
                log: log,
                onCompletion: {
                    model.completed($0)
                    completions.add($0)
                }, onFailure: { failures.add([$0]) },
                isLive: { locations, answer in answer(model.isLive(locations)) },
                onRelocation: { model.relocated($0) },
                onRetirement: {
                    reader.forget($0)
                    retirements.add($0)
                })
            writer.submit(model.records { $0.create() }, ticket: 1)
            for index in 1...count { writer.submit(model.records { $0.append(1, size: 1_500) }, ticket: index + 1) }
            _ = await completions.wait(for: Int(count) + 1)
            let old = try #require(model.location(1))
            // The reader has the segment open when it is retired.
            let before = Inbox<Result<Entry, EntryReadFailure>>()
            reader.submit([old]) { before.add($0) }
            _ = await before.wait(for: 1)
            writer.submit(
                model.records {
                    $0.snapshot(1, at: 890, bytes: [1, 2, 3], chunk: 2) { $0 > 100 && $0.isMultiple(of: 20) }
                },
                ticket: count + 2)
            writer.release(model.takeReleases())
            // At least a dozen segments of 64 KiB are dead or sparse.
            let retired = await retirements.wait(for: 8)
            #expect(retired.contains(old.segment))
            // A retired file keeps its name while it is a spare, until new entries need it.
            var ticket = count + 2
            while FileManager.default.fileExists(atPath: directory + "/" + LogSegmentName.name(of: old.segment)) {
                ticket += 1
                try #require(ticket < 2 * count)
                writer.submit(model.records { $0.append(1, size: 1_500) }, ticket: ticket)
                _ = await completions.wait(for: Int(ticket))
            }
            let results = Inbox<Result<Entry, EntryReadFailure>>()
            reader.submit([old]) { results.add($0) }
            let read = try #require(await results.wait(for: 1).first)
            #expect(throws: EntryReadFailure.self) { try read.get() }
            writer.shutdown()
            reader.shutdown()
            #expect(failures.all.isEmpty)
        }
        let disk = try FileDisk(path: directory)
        var random = SystemRandomNumberGenerator()
        let (log, store) = try NodeLog.open(disk: disk, configuration: configuration, randomness: &random)
        defer { log.close() }
        #expect(store.mayVote && store.report.cleanStop)
        #expect(model.holds(store))
    }

    @Test func failedSyncStopsWriterWithoutCompletions() async throws {
        let disk = MemoryDisk()
        var random = SeededRandom(seed: 1)
        let (log, _) = try NodeLog.open(disk: disk, configuration: LogFixture.small, randomness: &random)
        disk.failSyncs()
        let completions = Inbox<LogCompletion>()
        let failures = Inbox<LogStoreFailure>()
        let writer = DiskLogWriter(
            log: log, onCompletion: { completions.add($0) }, onFailure: { failures.add([$0]) })
        writer.submit([.entry(entry(1))], ticket: 1)
        let reportedFailures = await failures.wait(for: 1)
        #expect(reportedFailures == [.disk(.system(errno: 5, operation: "fdatasync", file: ""))])
        writer.submit([.entry(entry(2))], ticket: 2)
        writer.shutdown()
        #expect(completions.all.isEmpty && failures.all.count == 1)
    }

    /// Returns a writer on a full disk with `ready` prepared segments.
    private func writerOnFullDisk(
        _ disk: FullDisk, ready: Int, _ completions: Inbox<LogCompletion>, _ spaces: Inbox<LogSpace>
    ) throws -> DiskLogWriter<FullDisk> {
        var random = SeededRandom(seed: 1)
        var configuration = LogFixture.small
        configuration.readySegments = max(ready, 1)
        var (log, _) = try NodeLog.open(disk: disk, configuration: configuration, randomness: &random)
        if ready > 0 { try log.prepareSegments() }
        try disk.fill()
        return DiskLogWriter(
            log: log, onCompletion: { completions.add($0) },
            onFailure: { Issue.record("the log failed: \($0)") }, onSpaceChange: { spaces.add([$0]) })
    }

    @Test func fullDiskStallsWriterWithoutDataLoss() async throws {
        let disk = FullDisk()
        let completions = Inbox<LogCompletion>()
        let spaces = Inbox<LogSpace>()
        let writer = try writerOnFullDisk(disk, ready: 0, completions, spaces)
        // Only some of these entries fit into the first segment, and the disk has no space for another.
        let count: UInt64 = 60
        for index in 1...count { writer.submit([.entry(entry(index, size: 900))], ticket: index) }
        _ = await spaces.wait { $0.contains(.exhausted) }
        // The writer reports the full disk just before it publishes the start of the stalled write.
        let deadline = Date.now + 30
        while writer.oldestUnfinishedSync(at: .distantFuture) == .zero, Date.now < deadline { await Task.yield() }
        #expect(completions.all.count < Int(count))
        #expect(writer.oldestUnfinishedSync(at: .distantFuture) > .zero)
        disk.freeUpSpace()
        let done = await completions.wait(for: Int(count))
        #expect(done.map(\.ticket) == Array(1...count))
        _ = await spaces.wait { $0.last == .sufficient }
        writer.shutdown()
        #expect(writer.oldestUnfinishedSync(at: .distantFuture) == .zero)
        var random = SeededRandom(seed: 2)
        let (_, store) = try NodeLog.open(disk: disk.memory, configuration: LogFixture.small, randomness: &random)
        #expect(store.report.cleanStop && store.group(7)?.entries.count == Int(count))
    }

    @Test func readySegmentsAreUsedWhileTheDiskIsFull() async throws {
        let disk = FullDisk()
        let completions = Inbox<LogCompletion>()
        let spaces = Inbox<LogSpace>()
        let writer = try writerOnFullDisk(disk, ready: 2, completions, spaces)
        // The entries exceed the first segment but fit into the prepared ones.
        for index in 1...10 as ClosedRange<UInt64> {
            writer.submit([.entry(entry(index, size: 900))], ticket: index)
            _ = await completions.wait(for: Int(index))
        }
        #expect(await spaces.wait(for: 1) == [.short])
        disk.freeUpSpace()
        #expect(await spaces.wait(for: 2) == [.short, .sufficient])
        writer.shutdown()
    }

    @Test func aWriterThatWaitsForSpaceCanBeStopped() async throws {
        let disk = FullDisk()
        let completions = Inbox<LogCompletion>()
        let spaces = Inbox<LogSpace>()
        let writer = try writerOnFullDisk(disk, ready: 0, completions, spaces)
        writer.submit([.entry(entry(1))], ticket: 1)
        _ = await completions.wait(for: 1)
        writer.submit([.entry(entry(2, size: 100_000))], ticket: 2)
        _ = await spaces.wait { $0.contains(.exhausted) }
        writer.shutdown()
        #expect(completions.all.map(\.ticket) == [1])
        disk.freeUpSpace()
        var random = SeededRandom(seed: 2)
        let (_, store) = try NodeLog.open(disk: disk.memory, configuration: LogFixture.small, randomness: &random)
        #expect(store.mayVote && !store.report.cleanStop && store.group(7)?.entries.count == 1)
    }

    @Test func directoryLockRejectsSecondOpen() throws {
        let directory = newDirectory()
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let disk = try FileDisk(path: directory)
        #expect(throws: DiskFailure.system(errno: EWOULDBLOCK, operation: "lock", file: FileDisk.lockName)) {
            try FileDisk(path: directory)
        }
        #expect(try disk.list() == [FileDisk.lockName])
    }

    @Test func writeWithThousandsOfPartsIsComplete() throws {
        let directory = newDirectory()
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let disk = try FileDisk(path: directory)
        let file = try disk.create("many")
        defer { disk.close(file) }
        let parts = (0..<3_000).map { Bytes([UInt8](repeating: UInt8(truncatingIfNeeded: $0), count: $0 % 7)) }
        try disk.write(file, at: 10, parts)
        let expected = [UInt8](repeating: 0, count: 10) + parts.flatMap { $0.toArray() }
        #expect(try disk.length(of: file) == expected.count)
        var found = [UInt8](repeating: 0, count: expected.count + 5)
        let count = try found.withUnsafeMutableBytes { buffer throws(DiskFailure) in
            try disk.read(file, at: 0, into: buffer)
        }
        #expect(count == expected.count && Array(found.prefix(count)) == expected)
        #expect(throws: DiskFailure.notFound("none")) { try disk.open("none") }
        try disk.rename("many", to: "renamed")
        #expect(try disk.list() == [FileDisk.lockName, "renamed"])
    }
}
