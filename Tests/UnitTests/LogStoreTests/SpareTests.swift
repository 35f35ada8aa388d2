import LogStore
import Primitives
import Testing

/// Which files of retired segments are kept as spares for recycling.
@Suite struct SpareTests {
    /// A segment is larger than the region that recycling zeroes.
    private let configuration = LogConfiguration(segmentSize: 128 << 10, firstSegmentSize: 128 << 10, readySegments: 1)
    private let page = (96 << 10)..<(100 << 10)

    /// A log whose first segment is sealed and has no live entry.
    private func drainedLog() throws -> ModeledLog<ReadErrorDisk> {
        var fixture = try ModeledLog(disk: ReadErrorDisk(MemoryDisk()), configuration: configuration)
        try fixture.write { $0.create() + $0.vote(1, for: 2) }
        var last: UInt64 = 0
        while fixture.log.activeSegment == 1 {
            try fixture.log.prepareSegments()
            try fixture.write { $0.append(1, size: 900) }
            last += 1
        }
        try fixture.write { $0.snapshot(1, at: last, bytes: [1], chunk: 1) { _ in false } }
        fixture.log.isShortOfSpace = true
        return fixture
    }

    private func keepsFirstFile(_ fixture: inout ModeledLog<ReadErrorDisk>) throws -> Bool {
        #expect(try fixture.reclaim() == [1])
        return try fixture.disk.list().contains(firstSegment)
    }

    /// The unreadable page has not been noticed yet when its segment is retired.
    @Test func fileWithUnreadablePageIsNotRecycled() throws {
        var fixture = try drainedLog()
        fixture.disk.failReads(firstSegment, page)
        #expect(try !keepsFirstFile(&fixture))
        var starts = 0
        while starts < 2 {
            try fixture.log.prepareSegments()
            try fixture.write { $0.append(1, size: 900) }
            let last = try #require(fixture.model.locations.values.max { $0.index < $1.index })
            guard (page.lowerBound - 3_072..<page.lowerBound - 1_536).contains(Int(last.offset + last.length)) else {
                continue
            }
            starts += 1
            #expect(try ModeledLog(disk: fixture.disk.clone(), configuration: configuration).store.mayVote)
        }
    }

    @Test(arguments: [false, true])
    func fileWithDamageFoundByScrubIsNotRecycled(isDamaged: Bool) throws {
        var fixture = try drainedLog()
        var bytes = fixture.disk.memory.contents(firstSegment)
        if isDamaged { for index in page { bytes[index] ^= 1 } }
        fixture.disk.memory.replace(firstSegment, with: bytes)
        while let job = fixture.log.nextScrub() { _ = fixture.log.scrubbed(job.run(on: fixture.disk)) }
        #expect(try keepsFirstFile(&fixture) == !isDamaged)
    }

    @Test(arguments: [false, true])
    func diskAlarmDeletesSpareOnlyIfSegmentIsPrepared(isReady: Bool) throws {
        var fixture = try drainedLog()
        if isReady { try fixture.log.prepareSegments() }
        #expect(try keepsFirstFile(&fixture))
        fixture.log.hasDiskAlarm = true
        try fixture.reclaim()
        #expect(try fixture.disk.list().contains(firstSegment) == !isReady)
        #expect(try ModeledLog(disk: fixture.disk.clone(), configuration: configuration).store.mayVote)
    }

    @Test func transientReadErrorDoesNotPreventRecycling() throws {
        var untouchedLog = try drainedLog()
        let before = untouchedLog.disk.reads
        #expect(try keepsFirstFile(&untouchedLog))
        var fixture = try drainedLog()
        fixture.disk.failReads(after: untouchedLog.disk.reads - before - 1, failures: 2)
        #expect(try keepsFirstFile(&fixture))
    }
}
