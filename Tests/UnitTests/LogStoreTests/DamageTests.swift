import LogStore
import Primitives
import Testing

/// Truncates and corrupts a log at every byte. A frame followed by a sync marker is known to have been durable, so
/// recovery must report its damage. Any other frame may be dropped as a torn write, but only as a whole.
@Suite struct DamageTests {
    private static let group = GroupID(7)

    /// Writes three frames. Returns the disk, the entry locations of each frame, and the frames' boundary offsets.
    private func sampleLog() throws -> (disk: MemoryDisk, locations: [[EntryLocation]], bounds: [Int]) {
        let configuration = LogConfiguration(segmentSize: 20 << 10, firstSegmentSize: 20 << 10)
        var log = try LogFixture(configuration: configuration)
        var locations: [[EntryLocation]] = []
        var bounds: [Int] = [8_192]
        for round in 0..<3 as Range<UInt64> {
            var records: [LogRecord] = [
                .groupCreated(group: DamageTests.group, Bytes("p")),
                .hardState(group: DamageTests.group, term: Term(round + 1), vote: NodeID(UInt16(round + 1))),
            ]
            for index in 0..<3 as Range<UInt64> { records.append(.entry(entry(3 * round + index + 1, size: 200))) }
            locations.append(try log.append(records))
            let last = try #require(locations.last?.last)
            bounds.append((Int(last.offset + last.length) + 511) & ~511)
        }
        return (log.disk, locations, bounds)
    }

    private func open(_ disk: MemoryDisk) throws -> RecoveredDirectory {
        try LogFixture(disk: disk, configuration: LogFixture.small).store
    }

    @Test func truncatingLastFrameDropsWholeFrame() throws {
        let (disk, locations, bounds) = try sampleLog()
        let image = disk.contents(firstSegment)
        let end = Int(locations[2][2].offset + locations[2][2].length)
        for cut in bounds[2]...end {
            let copy = disk.clone()
            var bytes = image
            for position in cut..<bytes.count { bytes[position] = 0 }
            copy.replace(firstSegment, with: bytes)
            let store = try open(copy)
            let group = try #require(store.group(7))
            // Zeroing bytes that were already zero leaves the frame intact.
            let isIntact = bytes == image
            #expect(group.entries == Array(locations[0..<(isIntact ? 3 : 2)].joined()))
            #expect(group.term == Term(isIntact ? 3 : 2) && group.vote == NodeID(isIntact ? 3 : 2))
            #expect(group.mayVote && group.mayLead && store.report.lostFrames == 0)
        }
    }

    @Test func flippedByteInLastFrameNeverLeavesPartialFrame() throws {
        let (disk, locations, bounds) = try sampleLog()
        let image = disk.contents(firstSegment)
        let end = Int(locations[2][2].offset + locations[2][2].length)
        for position in bounds[2]..<bounds[3] {
            let copy = disk.clone()
            var bytes = image
            bytes[position] ^= 0x40
            copy.replace(firstSegment, with: bytes)
            let store = try open(copy)
            let group = try #require(store.group(7))
            let isPrevious = group.entries == Array(locations[0..<2].joined())
            let isAll = group.entries == Array(locations.joined())
            #expect(isPrevious || isAll)
            #expect(isAll || position < end)
            #expect(group.mayVote && group.mayLead)
        }
    }

    @Test func flippedByteInSyncedFrameMarksOnlyAffectedEntryDamaged() throws {
        let (disk, locations, bounds) = try sampleLog()
        var syncedLog = try LogFixture(disk: disk)
        try syncedLog.writeSyncMarker()
        let image = disk.contents(firstSegment)
        let all = Array(locations.joined())
        for position in bounds[0]..<bounds[3] {
            let copy = disk.clone()
            var bytes = image
            bytes[position] ^= 0x08
            copy.replace(firstSegment, with: bytes)
            let reopened = try LogFixture(disk: copy)
            let group = try #require(reopened.store.group(7))
            #expect(group.entries.map(\.index) == all.map(\.index), "byte \(position)")
            #expect(group.term == Term(3) && group.vote == NodeID(3))
            let hit = all.filter { Int($0.offset)..<Int($0.offset + $0.length) ~= position }
            #expect(group.damaged == hit.map(\.index), "byte \(position)")
            #expect(group.mayVote && group.mayLead == hit.isEmpty && group.created == Bytes("p"))
            #expect(reopened.store.report.lostFrames == 0)
            for location in group.entries where !group.damaged.contains(location.index) {
                #expect(try reopened.read(location).bytes == entry(location.index.rawValue, size: 200).bytes)
            }
        }
    }

    /// The creation record is not needed for voting, because the metadata has the group's initial members.
    @Test func damagedCreationRecordDoesNotPreventVoting() throws {
        var log = try LogFixture()
        let text = "the only copy"
        try log.append([
            .groupCreated(group: DamageTests.group, Bytes(text)),
            .hardState(group: DamageTests.group, term: Term(1), vote: NodeID(1)), .entry(entry(1, size: 200)),
        ])
        try log.writeSyncMarker()
        var bytes = log.disk.contents(firstSegment)
        let position = try #require(bytes.indices.first { bytes[$0...].starts(with: text.utf8) })
        bytes[position] ^= 1
        log.disk.replace(firstSegment, with: bytes)
        let group = try #require(try open(log.disk).group(7))
        #expect(group.created == nil && group.mayVote && group.mayLead && group.lostThrough == .zero)
    }

    @Test func corruptSectorPreservesAllEntryIndexes() throws {
        let (disk, locations, bounds) = try sampleLog()
        var syncedLog = try LogFixture(disk: disk)
        try syncedLog.writeSyncMarker()
        let image = disk.contents(firstSegment)
        for sector in stride(from: bounds[0], to: bounds[3], by: 512) {
            let copy = disk.clone()
            var bytes = image
            for position in sector..<sector + 512 { bytes[position] = 0xA5 }
            copy.replace(firstSegment, with: bytes)
            let store = try open(copy)
            let group = try #require(store.group(7))
            #expect(group.entries.map(\.index) == locations.joined().map(\.index))
            #expect(store.report.lostFrames == 0 && store.mayVote)
            // Recovery must report the same damaged entries after the segment has been sealed.
            var next = try LogFixture(disk: copy)
            try next.log.prepareSegments()
            for index in 10..<30 as Range<UInt64> { try next.append([.entry(entry(index, size: 900))]) }
            let sealed = try open(copy)
            #expect(sealed.report.sealedSegments > 0)
            #expect(sealed.group(7)?.damaged == group.damaged)
        }
    }

    /// The device zeroes the page with the last acknowledged frames, or reverts the page to its earlier contents.
    @Test func lostPageOfSyncedFramesDisablesVoting() throws {
        var log = try LogFixture()
        try log.append([.hardState(group: DamageTests.group, term: Term(1), vote: NodeID(1))])
        let before = log.disk.contents(firstSegment)
        for index in 1...3 as ClosedRange<UInt64> { try log.append([.entry(entry(index, size: 200))]) }
        try log.writeSyncMarker()
        let image = log.disk.contents(firstSegment)
        #expect(try open(log.disk).group(7)?.entries.count == 3)
        for old in [before, Array(repeating: 0, count: before.count)] {
            let copy = log.disk.clone()
            var bytes = image
            bytes.replaceSubrange(8_192..<12_288, with: old[8_192..<12_288])
            copy.replace(firstSegment, with: bytes)
            for _ in 0..<2 {
                let store = try open(copy)
                #expect(store.report.lostFrames > 0 && !store.mayVote && store.group(7)?.mayVote == false)
            }
        }
    }

    @Test func losingTwoAdjacentFramesDisablesVoting() throws {
        let (disk, _, bounds) = try sampleLog()
        var syncedLog = try LogFixture(disk: disk)
        try syncedLog.writeSyncMarker()
        var bytes = disk.contents(firstSegment)
        for position in bounds[0]..<bounds[2] { bytes[position] = 0 }
        disk.replace(firstSegment, with: bytes)
        for _ in 0..<2 {
            let store = try open(disk)
            #expect(store.report.lostFrames == 1 && !store.mayVote && !store.isFresh)
            #expect(store.group(7)?.mayVote == false && store.group(7)?.mayLead == false)
        }
        var next = try LogFixture(disk: disk)
        try next.log.prepareSegments()
        for index in 10..<30 as Range<UInt64> { try next.append([.entry(entry(index, size: 900))]) }
        let sealed = try open(disk)
        #expect(sealed.report.sealedSegments > 0 && sealed.report.lostFrames == 1 && !sealed.mayVote)
    }

    @Test func tornFrameIsZeroedAndNotRecoveredLater() throws {
        let (disk, locations, bounds) = try sampleLog()
        var bytes = disk.contents(firstSegment)
        bytes[bounds[2] + 10] ^= 1
        disk.replace(firstSegment, with: bytes)
        var log = try LogFixture(disk: disk)
        #expect(log.store.report.tornBytes == bounds[3] - bounds[2])
        #expect(disk.contents(firstSegment)[bounds[2]...].allSatisfy { $0 == 0 })
        let location = try log.append([.entry(entry(7, term: 9))])
        #expect(try open(disk).group(7)?.entries == Array(locations[0..<2].joined()) + location)
    }

    /// The footer of a recycled segment is corrupt during one start and readable again at the next.
    @Test func restoredFooterDoesNotDiscardLaterWrites() throws {
        var fixture = try ModeledLog(disk: MemoryDisk())
        try fixture.write { $0.create() }
        var sealed: (name: String, disk: MemoryDisk, model: LogModel)?
        while sealed == nil {
            fixture.stage { $0.append(1, size: 900) }
            while let write = try fixture.log.prepareFrame() {
                try fixture.disk.write(write.file, at: write.offset, write.parts)
                try fixture.disk.sync(write.file)
                let active = fixture.log.activeSegment
                fixture.model.completed(fixture.log.frameDurable(write))
                let last = try DirectoryInspection(disk: fixture.disk).contents().segments.first { $0.number == active }
                if fixture.log.activeSegment != active, let last, last.generation > 0 {
                    let name = String(try fixture.disk.list().first { $0.hasSuffix("\(active)") } ?? "")
                    sealed = (name, fixture.disk.clone(), fixture.model)
                }
            }
            let last = try #require(fixture.model.groups[1]?.last)
            if last % 40 == 0 { try fixture.write { $0.snapshot(1, at: last, bytes: [1], chunk: 1) { _ in false } } }
            try fixture.reclaim()
            try fixture.log.prepareSegments()
        }
        let (name, disk, model) = try #require(sealed)
        var bytes = disk.contents(name)
        let trailer = Array(bytes.suffix(512))
        bytes.replaceSubrange((bytes.count - 512)..., with: repeatElement(0xA5, count: 512))
        disk.replace(name, with: bytes)
        var restartedLog = try ModeledLog(disk: disk, nextGroup: model.nextGroup)
        try restartedLog.write { $0.append(1, size: 100) }
        bytes = disk.contents(name)
        // Restore the original trailer, unless the log has overwritten that sector.
        if bytes.suffix(512).allSatisfy({ $0 == 0xA5 }) {
            bytes.replaceSubrange((bytes.count - 512)..., with: trailer)
            disk.replace(name, with: bytes)
        }
        #expect(try ModeledLog(disk: disk, nextGroup: model.nextGroup).model.groups == restartedLog.model.groups)
    }

    /// Segment 2 is lost, and only the header of the first frame in segment 3 reached the disk. The next frame reuses
    /// the torn frame's number at another position.
    @Test func tornFrameAfterLostSegmentDoesNotHideLaterWrites() throws {
        var log = try LogFixture()
        try log.log.prepareSegments()
        var index: UInt64 = 0
        while log.log.activeSegment < 3 {
            index += 1
            try log.append([.entry(entry(index, size: 900))])
        }
        let disk = log.disk
        disk.lose("segment-0000000002")
        var bytes = disk.contents("segment-0000000003")
        for position in 8_192 + 64..<bytes.count { bytes[position] = 0 }
        disk.replace("segment-0000000003", with: bytes)

        var next = try LogFixture(disk: disk)
        #expect(!next.store.mayVote && next.store.report.tornBytes > 0)
        let location = try next.append([.groupCreated(group: GroupID(77), Bytes("p")), .entry(entry(1, group: 77))])
        #expect(try open(disk).group(77)?.entries == location)
    }

    @Test func recoveryRewritesAndSyncsTail() throws {
        var log = try LogFixture()
        try log.append([.entry(entry(1))])
        log.log.stage([.entry(entry(2))], ticket: 9)
        let preparedFrame = try log.log.prepareFrame()
        let write = try #require(preparedFrame)
        // After the failed sync the frame is only in the page cache. Recovery must make it durable before using it.
        try log.disk.write(write.file, at: write.offset, write.parts)
        log.disk.failSyncs()
        #expect(throws: DiskFailure.self) { try log.disk.sync(write.file) }
        log.disk.failSyncs(false)
        #expect(try LogFixture(disk: log.disk).store.group(7)?.entries.count == 2)
        for seed in 0..<20 as Range<UInt64> {
            let copy = log.disk.clone()
            var random = SeededRandom(seed: seed)
            copy.crash(&random)
            #expect(try LogFixture(disk: copy).store.group(7)?.entries.count == 2)
        }
    }

    @Test func frameBytesInMessageBodyAreNotParsedAsFrame() throws {
        // The message body contains a well-formed frame from another data directory.
        var other = try LogFixture(seed: 2)
        try other.append([.hardState(group: DamageTests.group, term: Term(99), vote: NodeID(1))])
        let forgedBytes = Array(other.disk.contents(firstSegment)[8_192..<12_288])
        let body = forgedBytes + forgedBytes
        let message = body.withUnsafeBytes { body in
            Entry(
                kind: .commands, group: DamageTests.group, index: LogIndex(1), term: Term(1), timestamp: .zero,
                headers: UnsafeRawBufferPointer(rebasing: body[0..<0]), bodies: body)
        }
        var log = try LogFixture()
        try log.append([.entry(message)])
        try log.writeSyncMarker()
        var bytes = log.disk.contents(firstSegment)
        bytes[8_192] ^= 1
        log.disk.replace(firstSegment, with: bytes)
        let store = try open(log.disk)
        #expect(store.group(7)?.term == .zero)
        #expect(store.group(7)?.entries.count == 1 && store.group(7)?.mayLead == true)
    }
}
