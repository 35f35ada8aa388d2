import Primitives
import StreamLog
import Testing

private let group = GroupID(7)
private let large = SegmentLimits(bytes: 64 << 20)

private func makeChunk(at offset: UInt64, size: Int, records: Int = 1, _ random: inout SeededRandom) -> StreamChunk {
    var data = ByteWriter()
    let isCompressible = random.next(below: 2) == 0
    while data.count < size * records { data.write(isCompressible ? offset : random.next(below: .max)) }
    var chunk = StreamChunk(
        envelopes: data.take()[0..<size * records], lengths: Array(repeating: UInt32(size), count: records))
    (chunk.firstOffset, chunk.time) = (offset, WallTime(milliseconds: offset / 4 * 10))
    chunk.epoch = random.next(below: 1 << 40)
    return chunk
}

private func makeChunks(_ offsets: Range<UInt64>, size: Int) -> [StreamChunk] {
    var random = SeededRandom(seed: offsets.lowerBound)
    return offsets.map { makeChunk(at: $0, size: size, &random) }
}

/// Reads every chunk that the inventory lists.
private func contents(of store: some StreamStorage) throws -> [StreamChunk] {
    var chunks: [StreamChunk] = []
    var next: UInt64 = 0
    while let range = try store.inventory(of: group).ranges.first(where: { $0.upperBound > next }) {
        next = max(next, range.lowerBound)
        let read = try store.read(group, from: next, byteLimit: 3_000)
        if read.isEmpty { try #require(try store.inventory(of: group).firstGap(in: next..<next + 1) != nil) }
        chunks += read
        next = read.last?.endOffset ?? next
    }
    return chunks
}

/// Applies random operations to a store and to an array of the chunks that it has to hold.
private struct Model {
    let disk = CrashingDisk()
    var store: StreamStore<CrashingDisk>
    var random: SeededRandom
    let limits: SegmentLimits
    var chunks: [StreamChunk] = []
    /// A crash must not affect the chunks before this offset.
    var synced: UInt64 = 0
    var trimmed: UInt64 = 0
    /// Nil if the store has to copy all chunks.
    var log: FakeNodeLog?

    init(seed: UInt64) {
        (store, random) = (StreamStore(disk: disk, policy: .eager), SeededRandom(seed: seed))
        limits = SegmentLimits(bytes: [300, 4_000, 1 << 20][Int(seed % 3)], duration: seed % 4 == 0 ? 100 : nil)
    }

    var end: UInt64 { chunks.last?.endOffset ?? 0 }
    var retainedChunks: [StreamChunk] { chunks.filter { $0.endOffset > trimmed } }

    mutating func randomInt(_ bound: Int) -> Int { Int(random.next(below: UInt64(bound))) }

    mutating func step() throws {
        switch randomInt(16) {
        case 0:
            let candidates = retainedChunks.map(\.firstOffset).filter { $0 >= trimmed }
            guard !candidates.isEmpty else { return }
            let truncationPoint = candidates[randomInt(candidates.count)]
            chunks.removeAll { $0.firstOffset >= truncationPoint }
            try append()
            try sync()
        case 1, 2: try sync()
        case 3:
            trimmed += random.next(below: (end - trimmed) / 3 + 1)
            try store.trim(group, before: trimmed)
        case 4: try restart()
        case 5:
            disk.crash(&random)
            try restart()
            try #require(try store.inventory(of: group).firstGap(in: trimmed..<max(trimmed, synced)) == nil)
            try repair()
        case 6: try damage()
        default: try append()
        }
        try check()
    }

    mutating func append() throws {
        let start = chunks.count
        for _ in 0...randomInt(5) {
            chunks.append(makeChunk(at: end, size: randomInt(200), records: 1 + randomInt(3), &random))
        }
        var places: [LogDataPosition?] = []
        if let log {
            for chunk in chunks[start...] { places.append(try log.write(chunk, padding: randomInt(300))) }
        }
        if randomInt(8) == 0 { disk.writesBeforeFailure = randomInt(3) }
        do {
            try store.append(Array(chunks[start...]), at: places, to: group, limits: limits)
        } catch {
            try store.append(Array(chunks[start...]), at: places, to: group, limits: limits)
        }
        disk.writesBeforeFailure = nil
    }

    mutating func sync() throws {
        disk.failsNextSync = randomInt(4) == 0
        do {
            try store.sync(group)
        } catch {
            // The next process has to cope with the failed sync too.
            if randomInt(2) == 0 { try restart() }
            try repair()
            try store.sync(group)
        }
        (disk.failsNextSync, synced) = (false, end)
    }

    mutating func restart() throws {
        store = StreamStore(disk: disk, policy: .eager)
        try store.trim(group, before: trimmed)
        // Damage that was repaired earlier has to be found again.
        _ = try store.scrub(byteLimit: .max)
    }

    mutating func damage() throws {
        // A sync can restart the store, whose scrub may replace files.
        try sync()
        let names = disk.list()
        guard !names.isEmpty else { return }
        let name = names[randomInt(names.count)]
        if let size = disk.files[name]?.bytes.count, size > 0, randomInt(3) > 0 {
            disk.flipByte(of: name, at: randomInt(size))
        } else {
            try disk.remove(name)
        }
        disk.writeBack()
        if randomInt(2) == 0 { try restart() }
        let before = try store.inventory(of: group).ranges
        let reported = try store.scrub(byteLimit: .max)
        try #require(try reported == (store.inventory(of: group).ranges == before ? [] : [group]))
        try repair()
        // A lost index can reveal damage that it had hidden.
        try restart()
        try repair()
        try sync()
        disk.writeBack()
    }

    mutating func repair() throws {
        try #require(try Set(contents(of: store)).isSubset(of: chunks))
        while let gap = try store.inventory(of: group).firstGap(in: trimmed..<end) {
            let (lower, upper) = (gap.lowerBound - min(gap.lowerBound, UInt64(randomInt(4))), gap.upperBound)
            try store.insert(
                chunks.filter { $0.endOffset > lower && $0.firstOffset < upper }, into: group, limits: limits)
        }
    }

    mutating func check() throws {
        let (retainedChunks, inventory) = (retainedChunks, try store.inventory(of: group))
        try #require(inventory.ranges == (trimmed < end ? [trimmed..<end] : []))
        try #require(inventory.dataBytes == UInt64(retainedChunks.reduce(0) { $0 + $1.data.count }))
        try #require(inventory.firstTime == retainedChunks.first?.time)
        try #require(try contents(of: store) == retainedChunks)
        let time = WallTime(milliseconds: random.next(below: end * 3 + 1))
        let expected = retainedChunks.first { $0.time >= time }.map { max($0.firstOffset, trimmed) }
        try #require(try store.offset(in: group, atOrAfter: time) == expected)
        let limit = randomInt(Int(inventory.dataBytes) + 100)
        var rest = Int(inventory.dataBytes)
        let oldest = retainedChunks.first { chunk in
            defer { rest -= chunk.data.count }
            return rest <= limit
        }
        let lowest = (oldest ?? retainedChunks.last).map { max($0.firstOffset, trimmed) }
        try #require(try store.offset(in: group, keepingBytes: UInt64(limit)) == lowest)
    }
}

@Suite struct StreamStoreTests {
    let disk = CrashingDisk()

    @Test(arguments: UInt64(1)...60) func agreesWithAModelThroughCrashesAndDamage(seed: UInt64) throws {
        var model = Model(seed: seed)
        for _ in 0..<70 { try model.step() }
    }

    @Test(arguments: UInt64(1)...40) func agreesWithAModelWhileItSharesTheLog(seed: UInt64) throws {
        var model = Model(seed: seed)
        model.log = FakeNodeLog(model.disk, segmentSize: 4_000)
        for _ in 0..<70 { try model.step() }
    }

    @Test func opensALargeStreamWithoutReadingItsBlocks() throws {
        let store = StreamStore(disk: disk)
        let chunks = makeChunks(0..<120, size: 100_000)
        try store.append(chunks, to: group, limits: SegmentLimits(bytes: 4 << 20))
        try store.sync(group)
        let inventory = try store.inventory(of: group)
        #expect(inventory.diskBytes == UInt64(disk.files.values.reduce(0) { $0 + $1.bytes.count }))
        #expect(inventory.segmentCount == disk.segmentNames.count && inventory.segmentCount > 1)
        let reopened = StreamStore(disk: disk)
        #expect(try reopened.inventory(of: group) == inventory)
        #expect(disk.bytesRead < 1 << 20)
        #expect(try reopened.read(group, from: 77, byteLimit: 1) == [chunks[77]])
    }

    @Test(arguments: UInt64(1)...8) func aTrimIsDurableBeforeItsFilesAreDeleted(seed: UInt64) throws {
        let store = StreamStore(disk: disk)
        try store.append(makeChunks(0..<40, size: 100), to: group, limits: SegmentLimits(bytes: 500))
        try store.sync(group)
        try store.trim(group, before: 10)
        try store.trim(group, before: 25)
        var random = SeededRandom(seed: seed)
        disk.crash(&random)
        let reopened = StreamStore(disk: disk)
        let inventory = try reopened.inventory(of: group)
        #expect(inventory.storedTrimOffset == 25 && inventory.firstGap(in: 25..<40) == nil)
        try reopened.remove(group)
        #expect(disk.list().isEmpty)
    }

    @Test func lostFirstFileIsNotMistakenForTrim() throws {
        let store = StreamStore(disk: disk)
        try store.append(makeChunks(0..<40, size: 100), to: group, limits: SegmentLimits(bytes: 500))
        try store.sync(group)
        for name in ["stream-7-1-0.seg", "stream-7-1-0.idx"] { try disk.remove(name) }
        let inventory = try StreamStore(disk: disk).inventory(of: group)
        #expect(inventory.storedTrimOffset == 0 && inventory.firstGap(in: 0..<40)?.lowerBound == 0)
    }

    @Test func trimOffsetIsStoredUntilEarlierRecordsAreAppended() throws {
        let store = StreamStore(disk: disk)
        try store.trim(group, before: 20)
        try store.insert(makeChunks(20..<30, size: 10), into: group, limits: large)
        try store.sync(group)
        let reopened = StreamStore(disk: disk)
        #expect(try reopened.inventory(of: group).storedTrimOffset == 20)
        try reopened.append(makeChunks(5..<8, size: 10), to: group, limits: large)
        #expect(try StreamStore(disk: disk).inventory(of: group).storedTrimOffset == 5)
    }

    @Test func verifyingFindsAllDamageInBoundedSteps() throws {
        let store = StreamStore(disk: disk)
        for chunk in makeChunks(0..<6, size: 100) {
            try store.append([chunk], to: group, limits: SegmentLimits(bytes: 50))
        }
        disk.flipByte(of: "stream-7-2-1.seg", at: 50)
        try disk.remove("stream-7-5-4.seg")
        var starts: [UInt64] = [0]
        while let next = try store.verify(group, from: starts[starts.count - 1], byteLimit: 1) { starts.append(next) }
        #expect(try store.inventory(of: group).ranges == [0..<1, 2..<4, 5..<6])
        #expect(starts.count >= 6)
    }

    @Test func compressesRepetitiveData() throws {
        let store = StreamStore(disk: disk)
        let chunk = StreamChunk(envelopes: Bytes([UInt8](repeating: 1, count: 100_000)), lengths: [100_000])
        try store.append([chunk], to: group, limits: large)
        #expect(try store.inventory(of: group).diskBytes < 1_000)
        #expect(try contents(of: store) == [chunk])
    }

    @Test func boundsOpenFilesAndListsTheDirectoryOnce() throws {
        let store = StreamStore(disk: disk)
        disk.close(try disk.create("stream-notes.seg"))
        let groups = (1...200).map { GroupID($0) }
        for group in groups { try store.append(makeChunks(0..<2, size: 10), to: group, limits: large) }
        #expect(disk.openCount <= 32 && disk.listings == 1)
        #expect(try StreamStore(disk: disk).groups() == groups)
        for group in groups { try store.remove(group) }
        #expect(try store.groups().isEmpty)
        #expect(disk.openCount == 0 && disk.list() == ["stream-notes.seg"])
    }

    @Test func treatsAFailedReadAsDamageUntilTheNextStart() throws {
        let store = StreamStore(disk: disk)
        let chunks = makeChunks(0..<3, size: 10)
        try store.append(chunks, to: group, limits: large)
        let file = try #require(disk.files.values.first)
        file.isUnreadable = true
        #expect(try store.read(group, from: 0, byteLimit: 1).isEmpty)
        #expect(try store.inventory(of: group).ranges.isEmpty)
        try store.sync(group)
        file.isUnreadable = false
        #expect(try contents(of: StreamStore(disk: disk)) == chunks)
    }

    @Test func truncatesASegmentThatCouldNotBeScanned() throws {
        let chunks = makeChunks(0..<4, size: 10)
        try StreamStore(disk: disk).append(chunks, to: group, limits: large)
        let file = try #require(disk.files.values.first)
        file.isUnreadable = true
        let newer = makeChunks(2..<3, size: 20)
        try StreamStore(disk: disk).append(newer, to: group, limits: large)
        file.isUnreadable = false
        #expect(try contents(of: StreamStore(disk: disk)) == chunks.prefix(2) + newer)
    }

    @Test func aSeekByTimeStartsAtAPrecedingGap() throws {
        let store = StreamStore(disk: disk)
        try store.append(makeChunks(0..<8, size: 10), to: group, limits: large)
        try store.append(makeChunks(20..<28, size: 10), to: group, limits: large)
        #expect(try store.inventory(of: group).ranges == [0..<8, 20..<28])
        #expect(try store.offset(in: group, atOrAfter: WallTime(milliseconds: 30)) == 8)
        #expect(try store.offset(in: group, atOrAfter: WallTime(milliseconds: 60)) == 24)
    }

    /// The scan that replaces the index ends at the damaged header, so the blocks after it have to be fetched.
    @Test func scrubReportsSameLossAsRestartAfterIndexIsLost() throws {
        let store = StreamStore(disk: disk)
        for first in stride(from: 0 as UInt64, to: 80, by: 8) {
            try store.append(
                makeChunks(first..<first + 8, size: 20_000), to: group, limits: SegmentLimits(bytes: 500_000))
        }
        try store.sync(group)
        let name = try #require(disk.segmentNames.first)
        disk.flipByte(of: name, at: 20)
        try disk.remove(name.dropLast("seg".count) + "idx")
        #expect(try store.scrub(byteLimit: .max) == [group])
        #expect(try store.inventory(of: group).ranges == StreamStore(disk: disk).inventory(of: group).ranges)
    }

    @Test func scrubbingInSmallStepsFindsDamage() throws {
        let store = StreamStore(disk: disk)
        try store.append(makeChunks(0..<40, size: 100), to: group, limits: SegmentLimits(bytes: 500))
        let name = try #require(disk.segmentNames.last)
        disk.flipByte(of: name, at: 50)
        #expect(try (0..<40).flatMap { _ in try store.scrub(byteLimit: 1) } == [group])
    }
}
