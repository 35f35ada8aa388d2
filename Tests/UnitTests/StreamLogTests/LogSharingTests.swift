import Primitives
import StreamLog
import Testing

private let first = GroupID(1)
private let second = GroupID(2)
private let limits = SegmentLimits(bytes: 64 << 20)

/// A stream store and a node log whose segments hold ten chunks of 4,000 bytes. The store shares the log's data through
/// hard links instead of copying it.
private final class Node {
    let disk = CrashingDisk()
    let log: FakeNodeLog
    var store: StreamStore<CrashingDisk>
    var chunks: [GroupID: [StreamChunk]] = [:]
    private var random = SeededRandom(seed: 1)

    init(_ change: (inout SharingPolicy) -> Void = { _ in }) {
        var policy = SharingPolicy.eager
        change(&policy)
        log = FakeNodeLog(disk, segmentSize: 40_000)
        store = StreamStore(disk: disk, policy: policy)
    }

    var links: [String] { disk.list().filter { $0.hasSuffix(".shared") } }

    func nextChunk(of group: GroupID, isCompressible: Bool = false) -> StreamChunk {
        var data = ByteWriter()
        for _ in 0..<500 { data.write(isCompressible ? 7 : random.next(below: .max)) }
        var chunk = StreamChunk(envelopes: data.take(), lengths: [4_000])
        chunk.firstOffset = chunks[group]?.last?.endOffset ?? 0
        chunks[group, default: []].append(chunk)
        return chunk
    }

    func publish(_ count: Int, to group: GroupID = first, padding: Int = 8, isCompressible: Bool = false) throws {
        for _ in 0..<count {
            let chunk = nextChunk(of: group, isCompressible: isCompressible)
            try store.append([chunk], at: [log.write(chunk, padding: padding)], to: group, limits: limits)
        }
        try store.sync(group)
    }

    func losePower() {
        disk.crash(&random)
        store = StreamStore(disk: disk, policy: .eager)
    }

    func hasAllChunks(of group: GroupID = first) throws -> Bool {
        try store.read(group, from: 0, byteLimit: .max) == chunks[group]
    }
}

@Suite struct LogSharingTests {
    @Test func sharedDataIsNotCopiedAndOutlivesTheLog() throws {
        let node = Node { $0.prefersCompression = true }
        try node.publish(30)
        try node.log.retireAll()
        node.disk.syncDirectory()
        node.losePower()
        #expect(try node.hasAllChunks())
        #expect(try node.store.scrub(byteLimit: .max).isEmpty)
        #expect(node.links == ["stream-1-1-0-1.shared", "stream-1-2-10-2.shared", "stream-1-3-20-3.shared"])
        let ownSegments = node.disk.segmentNames.compactMap { node.disk.files[$0]?.bytes.count }.reduce(0, +)
        #expect(ownSegments < 3_000)
        #expect(try (120_000...125_000).contains(node.store.inventory(of: first).diskBytes))
        try node.store.trim(first, before: 20)
        #expect(node.links == ["stream-1-3-20-3.shared"])
        try node.store.remove(first)
        #expect(node.disk.list().isEmpty && node.disk.openCount == 0)
    }

    @Test func smallSparseAndCompressibleStreamsAreCopied() throws {
        let small = Node { $0.initialBytes = 80_000 }
        try small.publish(20)
        let thin = Node { ($0.bytesPerLink, $0.minPercentToLink) = (8_000, 50) }
        try thin.publish(20, padding: 10_000)
        let compressible = Node { $0.prefersCompression = true }
        try compressible.publish(20, isCompressible: true)
        for node in [small, thin, compressible] {
            #expect(try node.hasAllChunks() && node.links.isEmpty)
            try node.publish(30)
            #expect(try node.hasAllChunks() && !node.links.isEmpty)
        }
    }

    @Test(arguments: [false, true])
    func dataIsCopiedIfTheLogHasDeletedOrOverwrittenIt(isDeleted: Bool) throws {
        let node = Node()
        let chunk = node.nextChunk(of: first)
        let place = try node.log.write(chunk)
        if isDeleted { try node.log.retireAll() } else { node.disk.flipByte(of: LogSegmentName.name(of: 1), at: 100) }
        try node.store.append([chunk], at: [place], to: first, limits: limits)
        #expect(try node.hasAllChunks() && node.links.isEmpty)
    }

    @Test func dataIsCopiedIfTheLogCannotSeeTheLink() throws {
        let node = Node()
        node.disk.countsLinks = false
        try node.publish(15)
        #expect(try node.hasAllChunks() && node.links.isEmpty)
    }

    @Test func sharedFileIsFreedAfterMainUserIsRemovedAndCopySucceeds() throws {
        let node = Node()
        try node.publish(3)
        try node.publish(7, to: second)
        try node.log.retireAll()
        _ = try node.store.scrub(byteLimit: 1)
        #expect(node.links.count == 2)
        try node.store.remove(second)
        let files = node.disk.list()
        node.disk.writesBeforeFailure = 0
        _ = try node.store.scrub(byteLimit: 1)
        #expect(node.disk.list() == files)
        _ = try node.store.scrub(byteLimit: 1)
        #expect(node.links.isEmpty)
        node.losePower()
        #expect(try node.hasAllChunks())
    }

    @Test func diskAlarmFreesFileBelowNormalWasteThreshold() throws {
        let node = Node()
        try node.publish(7)
        try node.publish(3, to: second)
        try node.log.retireAll()
        try node.store.remove(second)
        _ = try node.store.scrub(byteLimit: 1)
        #expect(node.links.count == 1)
        #expect(node.store.freeSpace() == .unfinished && node.store.freeSpace() == .finished)
        #expect(try node.hasAllChunks() && node.links.isEmpty)
    }

    @Test func anAlarmFreesAFileThatHasGrownSinceItWasLinked() throws {
        let node = Node()
        try node.publish(9)
        let link = try node.disk.open(try #require(node.links.first))
        try node.disk.write(link, at: 40_000, [Bytes([UInt8](repeating: 0, count: 40_000))])
        node.disk.close(link)
        try node.log.retireAll()
        #expect(node.store.freeSpace() == .unfinished)
        #expect(try node.hasAllChunks() && node.links.isEmpty)
    }

    @Test func interleavedStreamsAreCopiedInsteadOfLinked() throws {
        let node = Node { ($0.bytesPerLink, $0.minPercentToLink) = (8_000, SharingPolicy().minPercentToLink) }
        for turn in 0..<40 { try node.publish(1, to: turn % 2 == 0 ? first : second) }
        #expect(try node.hasAllChunks() && node.links.isEmpty)
    }

    @Test func sparseFilesDoNotPileUpBetweenScrubSteps() throws {
        let node = Node()
        try node.publish(20, padding: 40_000)
        #expect(try node.hasAllChunks() && node.links.count == 6)
    }

    @Test func aDamagedFileIsReportedAndStaysUntilItIsRepaired() throws {
        let node = Node()
        try node.publish(1, padding: 40_000)
        try node.log.retireAll()
        node.disk.flipByte(of: "stream-1-1-0-1.shared", at: 41_000)
        #expect(try node.store.scrub(byteLimit: .max) == [first])
        #expect(try node.store.inventory(of: first).ranges.isEmpty && node.links.count == 1)
        try node.store.insert(node.chunks[first] ?? [], into: first, limits: limits)
        _ = try node.store.scrub(byteLimit: .max)
        #expect(try node.hasAllChunks() && node.links.isEmpty)
    }

    @Test func unscannableFileIsFreedOnceAllItsOffsetsAreRepaired() throws {
        let node = Node()
        try node.publish(1, padding: 40_000)
        try node.log.retireAll()
        for name in ["stream-1-1-0.seg", "stream-1-1-0.idx"] { node.disk.files[name]?.isUnreadable = true }
        node.store = StreamStore(disk: node.disk, policy: .eager)
        let unreadable = node.chunks[first] ?? []
        try node.store.append([node.nextChunk(of: first)], to: first, limits: limits)
        _ = node.store.freeSpace()
        #expect(node.links.count == 1)
        try node.store.insert(unreadable, into: first, limits: limits)
        _ = node.store.freeSpace()
        #expect(try node.hasAllChunks() && node.links.isEmpty)
    }

    @Test func aLostLinkIsNoticedWithoutReadingTheBlocks() throws {
        let node = Node()
        try node.publish(1)
        try node.disk.remove("stream-1-1-0-1.shared")
        let report = try #require(try StreamFileReport.all(on: node.disk, verifying: false).first)
        #expect(report.inventory.ranges.isEmpty && report.problems == ["stream-1-1-0.seg is damaged at byte 12"])
    }
}
