import LogStore
import Primitives
import Testing

@Suite struct LostSegmentTests {
    private static let active = "segment-0000000002"

    /// A disk with a sealed segment, an active one that holds frames, and prepared ones.
    private func sampleDisk() throws -> MemoryDisk {
        var log = try LogFixture()
        var index: UInt64 = 1
        try log.log.prepareSegments()
        while log.log.activeSegment < 2 {
            try log.append([.entry(entry(index, size: 900))])
            index += 1
        }
        for index in index..<index + 2 { try log.append([.entry(entry(index))]) }
        try log.log.prepareSegments()
        return log.disk
    }

    @Test(arguments: [false, true]) func earlierSegmentsKeepTheirLiveRecordCounts(losesPrepared: Bool) throws {
        let disk = try sampleDisk()
        for name in try disk.list() where name.hasPrefix("segment-") && name != firstSegment {
            if losesPrepared || name == Self.active { disk.lose(name) }
        }
        let log = try LogFixture(disk: disk)
        let account = try #require(log.log.segmentUsages.first)
        #expect(account.segment == 1 && account.isSealed && account.liveRecords > 0)
        #expect(!log.store.mayVote)
    }

    @Test func droppedPreparedSegmentIsNotLostAtNextStart() throws {
        var log = try LogFixture(disk: try sampleDisk())
        let isDropped = log.log.dropPreparedSegment()
        #expect(isDropped)
        #expect(try LogFixture(disk: log.disk).store.mayVote)
    }

    @Test func preparedSegmentReplacesLostActiveSegment() throws {
        let disk = try sampleDisk()
        disk.lose(Self.active)
        let names = try disk.list().filter { $0.hasPrefix("segment-") }
        for _ in 0..<2 { #expect(try LogFixture(disk: disk).log.activeSegment == 3) }
        #expect(try disk.list().filter { $0.hasPrefix("segment-") } == names)
    }

    @Test(arguments: [(1, false), (30, false), (30, true)])
    func recoveryFailsIfLostSegmentReappearsAfterLaterWrites(frames: Int, isCompacted: Bool) throws {
        let disk = try sampleDisk()
        let bytes = disk.contents(Self.active)
        try disk.rename(Self.active, to: "away")
        var log = try LogFixture(disk: disk)
        for term in 1...UInt64(frames) {
            try log.log.prepareSegments()
            try log.append([.hardState(group: GroupID(7), term: Term(term + 1), vote: nil)])
        }
        if isCompacted {
            for _ in 0..<50 {
                _ = try log.log.reclaimStep { $0.map { _ in true } }
                try log.flush()
            }
            #expect(log.log.takeRetiredSegments().contains(3))
        }
        try disk.rename("away", to: Self.active)
        #expect(throws: LogStoreFailure.lostSegmentReturned) { try LogFixture(disk: disk) }
        #expect(disk.contents(Self.active) == bytes)

        disk.lose(Self.active)
        #expect(try LogFixture(disk: disk).store.group(7)?.term == Term(UInt64(frames) + 1))
    }

    @Test func lostSegmentThatReappearsBeforeAnyWriteIsRecovered() throws {
        let disk = try sampleDisk()
        let entries = try #require(try LogFixture(disk: disk).store.group(7)).entries
        try disk.rename(Self.active, to: "away")
        _ = try LogFixture(disk: disk)
        try disk.rename("away", to: Self.active)
        let store = try LogFixture(disk: disk).store
        #expect(store.group(7)?.entries == entries && !store.mayVote)
    }
}
