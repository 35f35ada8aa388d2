import LogStore
import Primitives
import Testing

/// A full disk stalls the log but loses no data.
@Suite struct FullDiskTests {
    /// A log with one group and `count` entries of a frame each.
    private func filledLog(
        entries count: Int, disk: FullDisk = FullDisk(),
        configuration: LogConfiguration = ModeledLog<FullDisk>.small
    ) throws -> ModeledLog<FullDisk> {
        var fixture = try ModeledLog(disk: disk, configuration: configuration)
        try fixture.write { $0.create() + $0.vote(1, for: 2) + $0.configure(1, "three nodes") }
        for _ in 0..<count {
            try fixture.log.prepareSegments()
            try fixture.write { $0.append(1, size: 900) }
        }
        return fixture
    }

    private func expectReopens(_ fixture: ModeledLog<FullDisk>) throws {
        let reopenedLog = try ModeledLog(disk: fixture.disk.memory.clone(), nextGroup: fixture.model.nextGroup)
        #expect(reopenedLog.model.groups == fixture.model.groups && reopenedLog.store.mayVote)
        try reopenedLog.verifyEntries()
    }

    @Test func frameIsWrittenOnceSpaceIsFreed() throws {
        // No segment is prepared, so the active file must grow.
        var fixture = try filledLog(entries: 0)
        try fixture.write { $0.append(1, size: 20_000) }
        let before = fixture.model.groups
        try fixture.disk.fill(leaving: 700)
        fixture.stage { $0.append(1, size: 5_000) }
        for _ in 0..<3 {
            #expect(throws: LogStoreFailure.disk(.noSpace)) { try fixture.log.prepareFrame() }
            for seed in 0..<10 as Range<UInt64> {
                let crashedDisk = fixture.disk.memory.clone()
                var random = SeededRandom(seed: seed)
                crashedDisk.crash(&random)
                #expect(try ModeledLog(disk: crashedDisk).model.groups == before)
            }
            // More may be staged meanwhile.
            fixture.stage { $0.append(1, size: 100) }
        }
        fixture.disk.freeUpSpace()
        try fixture.flush()
        try expectReopens(fixture)
    }

    /// A copy-on-write file system needs space even for an overwrite.
    @Test func overwriteCanBeRetriedOnceSpaceIsFreed() throws {
        var fixture = try filledLog(entries: 1)
        fixture.stage { $0.append(1, size: 900) }
        let prepared = try fixture.log.prepareFrame()
        let write = try #require(prepared)
        fixture.disk.failWritesInPlace()
        for _ in 0..<3 {
            #expect(throws: DiskFailure.noSpace) { try fixture.disk.write(write.file, at: write.offset, write.parts) }
        }
        fixture.disk.freeUpSpace()
        try fixture.disk.write(write.file, at: write.offset, write.parts)
        try fixture.disk.sync(write.file)
        fixture.model.completed(fixture.log.frameDurable(write))
        try expectReopens(fixture)
    }

    /// On a full disk, reclaimed segments are the only source of space.
    @Test(arguments: [300, 900, 5_000])
    func stalledFrameIsWrittenToNewlyPreparedSegment(size: Int) throws {
        var fixture = try filledLog(entries: 0)
        let preparation = fixture.log.beginPreparation()
        var next = try #require(preparation)
        let segment = try next.run()
        // Fill the active segment until the next entry does not fit.
        var isFull = false
        try fixture.disk.fill(leaving: 1_024)
        while !isFull {
            fixture.stage { $0.append(1, size: size) }
            do throws(LogStoreFailure) {
                while let write = try fixture.log.prepareFrame() {
                    try? fixture.disk.write(write.file, at: write.offset, write.parts)
                    try? fixture.disk.sync(write.file)
                    fixture.model.completed(fixture.log.frameDurable(write))
                }
            } catch {
                #expect(error == .disk(.noSpace))
                isFull = true
            }
        }
        let active = fixture.log.activeSegment
        fixture.log.prepared(segment)
        try fixture.flush()
        #expect(fixture.log.activeSegment == active + 1)
        try expectReopens(fixture)
        #expect(try DirectoryInspection(disk: fixture.disk.memory).verify().problems == [])
    }

    @Test func logAtGrowthLimitWaitsForNewSegment() throws {
        var configuration = ModeledLog<FullDisk>.small
        configuration.growthLimit = 32 << 10
        var fixture = try filledLog(entries: 0, configuration: configuration)
        try fixture.write { $0.append(1, size: 40_000) }
        let names = try fixture.disk.list()
        try fixture.disk.fill(leaving: 10_000)
        fixture.stage { $0.append(1, size: 900) }
        for _ in 0..<3 {
            #expect(throws: LogStoreFailure.disk(.noSpace)) { try fixture.log.prepareFrame() }
            // The failed attempt leaves neither a file nor a pending segment.
            #expect(try fixture.disk.list() == names)
            #expect(fixture.log.readySegmentCount == 0 && !fixture.log.isWaitingForSegment)
            fixture.stage { $0.append(1, size: 900) }
        }
        fixture.disk.freeUpSpace()
        try fixture.flush()
        #expect(fixture.log.activeSegment == 2)
        try expectReopens(fixture)
    }

    @Test func lowDiskSpaceLowersReclaimThreshold() throws {
        var fixture = try filledLog(entries: 1)
        while fixture.log.activeSegment == 1 { try fixture.write { $0.append(1, size: 900) } }
        let last = try #require(fixture.model.groups[1]?.last)
        try fixture.write { $0.snapshot(1, at: last, bytes: [1], chunk: 1) { $0 == 1 } }
        #expect(try fixture.reclaim().isEmpty)
        fixture.log.isShortOfSpace = true
        #expect(try fixture.reclaim() == [1])
        try expectReopens(fixture)
    }

    /// One entry of the first segment is live, and so is every entry of the later segments.
    @Test func lowDiskSpaceReclaimsSparseSegmentOfMostlyLiveLog() throws {
        let configuration = LogConfiguration(segmentSize: 128 << 10, firstSegmentSize: 128 << 10)
        var fixture = try filledLog(entries: 0, configuration: configuration)
        for _ in 0..<40 {
            try fixture.log.prepareSegments()
            try fixture.write { model in (0..<20).flatMap { _ in model.append(1, size: 900) } }
        }
        let unread = try #require(
            fixture.model.locations.values.filter { $0.segment > 1 }.map(\.index.rawValue).min())
        let last = try #require(fixture.model.groups[1]?.last)
        try fixture.write { $0.snapshot(1, at: last, bytes: [1], chunk: 1) { $0 == 1 || $0 >= unread } }
        #expect(try fixture.reclaim().isEmpty)
        fixture.log.isShortOfSpace = true
        #expect(try fixture.reclaim() == [1])
        try expectReopens(fixture)
    }

    // MARK: The identity file

    @Test func segmentsAreReclaimedOnAFullDisk() throws {
        var fixture = try filledLog(entries: 100)
        try fixture.write { $0.snapshot(1, at: 99, bytes: [1], chunk: 1) { _ in false } }
        var retired = 0
        while true {
            // Another process takes all space that reclamation frees.
            try fixture.disk.fill()
            let progress = try fixture.reclaimStep()
            if progress == .idle { break }
            if case .retired = progress { retired += 1 }
        }
        #expect(retired >= 6)
        // The file of a retired segment is recycled as the next segment.
        try fixture.disk.fill()
        try fixture.log.prepareSegments()
        #expect(fixture.log.readySegmentCount == 1)
        try expectReopens(fixture)
        // Recovery needs no free space either.
        for _ in 0..<3 {
            try fixture.disk.fill()
            let reopenedLog = try ModeledLog(disk: fixture.disk, nextGroup: 2)
            #expect(reopenedLog.model.groups == fixture.model.groups)
        }
    }

    @Test func reclaimWithoutReserveFileWaitsForSpace() throws {
        var fixture = try filledLog(entries: 60)
        try fixture.write { $0.snapshot(1, at: 59, bytes: [1], chunk: 1) { _ in false } }
        // Older releases create no reserve file.
        fixture.disk.memory.lose("store.new")
        try fixture.disk.fill()
        let before = try fixture.disk.list()
        for _ in 0..<2 {
            #expect(throws: LogStoreFailure.disk(.noSpace)) { try fixture.reclaim() }
            #expect(try fixture.disk.list().filter { $0 != "store.new" } == before)
            try expectReopens(fixture)
        }
        fixture.disk.freeUpSpace()
        #expect(try !fixture.reclaim().isEmpty)
        try expectReopens(fixture)
    }

    @Test func reserveFileIsNeverReadAsIdentity() throws {
        let log = try LogFixture()
        _ = try LogFixture(disk: log.disk)
        for bytes in [[], [UInt8](repeating: 0xFF, count: 100_000), log.disk.contents("store")] {
            log.disk.replace("store.new", with: bytes)
            let incarnation = try LogFixture(disk: log.disk).store.incarnation
            #expect(try LogFixture(disk: log.disk.clone()).store.incarnation.rawValue == incarnation.rawValue + 1)
        }
        // Only the file named `store` is the identity file, even if the reserve holds a valid identity.
        log.disk.lose("store")
        #expect(throws: LogStoreFailure.identityMissing) { try LogFixture(disk: log.disk) }
    }

    @Test func failedIdentitySyncDeletesReserveFile() throws {
        var fixture = try filledLog(entries: 60)
        try fixture.write { $0.snapshot(1, at: 59, bytes: [1], chunk: 1) { _ in false } }
        fixture.disk.failNextSync()
        // No record needs copying, so the first sync is that of the identity file.
        #expect(throws: LogStoreFailure.disk(.system(errno: 5, operation: "fdatasync", file: ""))) {
            try fixture.reclaim()
        }
        #expect(try !fixture.disk.list().contains("store.new"))
        try expectReopens(fixture)
        #expect(try !fixture.reclaim().isEmpty)
        #expect(try fixture.disk.list().contains("store.new"))
        try expectReopens(fixture)
    }

    // MARK: Spares

    /// Returns a log with no prepared segment, and the name of a retired segment's file that it keeps for recycling.
    private func logWithSpareSegment() throws -> (fixture: ModeledLog<FullDisk>, spare: String) {
        var fixture = try filledLog(entries: 60)
        try fixture.write { $0.snapshot(1, at: 59, bytes: [1], chunk: 1) { _ in false } }
        let retired = Set(try fixture.reclaim())
        while fixture.log.readySegmentCount > 0 { try fixture.write { $0.append(1, size: 900) } }
        let spare = try #require(
            try fixture.disk.list().first { UInt32($0.suffix(10)).map(retired.contains) ?? false })
        return (fixture, spare)
    }

    @Test func spareFileIsKeptAfterNoSpaceError() throws {
        var (fixture, spare) = try logWithSpareSegment()
        let before = try fixture.disk.list()
        for _ in 0..<3 {
            fixture.disk.failWritesInPlace()
            #expect(throws: LogStoreFailure.disk(.noSpace)) { try fixture.log.prepareSegments() }
            #expect(try fixture.disk.list() == before && before.contains(spare))
            try expectReopens(fixture)
        }
        fixture.disk.freeUpSpace()
        try fixture.disk.fill()
        try fixture.log.prepareSegments()
        #expect(try !fixture.disk.list().contains(spare))
        #expect(try fixture.disk.list().count == before.count)
        try expectReopens(fixture)
    }

    @Test func spareFileIsDeletedAfterIOError() throws {
        var (fixture, spare) = try logWithSpareSegment()
        let before = try fixture.disk.list()
        fixture.disk.failNextSync()
        #expect(throws: LogStoreFailure.self) { try fixture.log.prepareSegments() }
        #expect(try fixture.disk.list() == before.filter { $0 != spare })
        try fixture.log.prepareSegments()
        #expect(try fixture.disk.list().count == before.count)
        try expectReopens(fixture)
    }
}
