import LogStore
import Primitives
import Testing

/// Live-record accounting and the reclamation of sparse segments.
@Suite struct ReclaimTests {
    /// A log with one group and many small segments, everything in it durable.
    private func filledLog(
        entries count: Int = 60, size: Int = 900, disk: MemoryDisk = MemoryDisk()
    ) throws -> ModeledLog<MemoryDisk> {
        var fixture = try ModeledLog(disk: disk)
        try fixture.write { $0.create() + $0.vote(1, for: 2) + $0.configure(1, "three nodes") }
        for _ in 0..<count {
            try fixture.log.prepareSegments()
            try fixture.write { $0.append(1, size: size) }
        }
        return fixture
    }

    private func name(of segment: UInt32) -> String {
        let digits = String(segment)
        return "segment-" + String(repeating: "0", count: 10 - digits.count) + digits
    }

    private func reopenedLog(_ fixture: ModeledLog<MemoryDisk>) throws -> ModeledLog<MemoryDisk> {
        let logAfterReopen = try ModeledLog(disk: fixture.disk.clone(), nextGroup: fixture.model.nextGroup)
        #expect(
            logAfterReopen.model.groups == fixture.model.groups
                && logAfterReopen.model.locations == fixture.model.locations)
        #expect(logAfterReopen.store.mayVote && logAfterReopen.store.groups.allSatisfy { $0.mayLead })
        try logAfterReopen.verifyEntries()
        return logAfterReopen
    }

    // MARK: Accounts

    @Test func liveBytesAreUnchangedByRestart() throws {
        var fixture = try filledLog()
        try fixture.write {
            $0.snapshot(1, at: 30, bytes: [UInt8](repeating: 7, count: 999), chunk: 300) { $0.isMultiple(of: 3) }
        }
        let logAfterReopen = try reopenedLog(fixture)
        let accounts = fixture.log.segmentUsages
        #expect(accounts.map(\.segment) == logAfterReopen.log.segmentUsages.map(\.segment))
        #expect(accounts.map(\.liveRecords) == logAfterReopen.log.segmentUsages.map(\.liveRecords))
        #expect(accounts.map(\.liveBytes) == logAfterReopen.log.segmentUsages.map(\.liveBytes))
        #expect(accounts.map(\.isSealed) == accounts.map { $0.segment != fixture.log.activeSegment })
        // 40 entries, the group's creation, configuration and hard state, four chunks and a mark.
        #expect(accounts.reduce(0) { $0 + $1.liveRecords } == 48)
        let entryBytes = fixture.model.locations.values.reduce(0) { $0 + Int($1.length) }
        // Ten live ranges of two bytes each.
        let controlBytes = "group 1".utf8.count + "three nodes".utf8.count + 999 + 4 * 8 + 8 + 1 + 10 * 2
        #expect(accounts.reduce(0) { $0 + $1.liveRecordBytes } == entryBytes + controlBytes)
        #expect(accounts.reduce(0) { $0 + $1.liveBytes } == entryBytes + controlBytes + 48 * 48)
    }

    @Test func onlyTheNewestControlRecordsAreLive() throws {
        var fixture = try ModeledLog(disk: MemoryDisk())
        try fixture.write { $0.create() }
        for round in 0..<20 {
            try fixture.write { $0.vote(1, for: 2) + $0.configure(1, "configuration \(round)") }
        }
        #expect(fixture.log.segmentUsages.map(\.liveRecords) == [3])
        // A hard state with a lower term, or without the vote of the current one, is dead at once.
        fixture.log.stage([.hardState(group: GroupID(1), term: Term(3), vote: NodeID(1))], ticket: 100)
        fixture.log.stage([.hardState(group: GroupID(1), term: Term(20), vote: nil)], ticket: 101)
        try fixture.flush()
        #expect(fixture.log.segmentUsages.map(\.liveRecords) == [3])
        try fixture.write { $0.remove(1) }
        #expect(fixture.log.segmentUsages.map(\.liveRecords) == [1])
    }

    @Test func releasesAreCountedOnceAndUnknownSegmentsIgnored() throws {
        var fixture = try filledLog(entries: 5)
        let before = fixture.log.segmentUsages[0]
        let first = try #require(fixture.model.locations.values.first)
        let release = SegmentRelease(segment: first.segment, bytes: 2 * Int(first.length), count: 2)
        fixture.log.release([SegmentRelease(segment: 999, bytes: 1, count: 1), release])
        let after = fixture.log.segmentUsages[0]
        #expect(after.liveRecords == before.liveRecords - 2)
        #expect(after.liveRecordBytes == before.liveRecordBytes - release.bytes)
        fixture.log.release([SegmentRelease(segment: 1, bytes: .max, count: .max)])
        #expect(fixture.log.segmentUsages[0].liveBytes == 0)
    }

    // MARK: Reclamation

    @Test func mostlyLiveSegmentsAreNotReclaimed() throws {
        var fixture = try filledLog(size: 1_800)
        #expect(try fixture.reclaim().isEmpty)
    }

    @Test func deadSegmentsAreRetiredAndTheirNumbersNotReused() throws {
        var fixture = try filledLog(entries: 100)
        let before = try fixture.disk.segmentBytes()
        try fixture.write { $0.snapshot(1, at: 99, bytes: [1], chunk: 1) { _ in false } }
        let retired = try fixture.reclaim()
        #expect(retired.count >= 6)
        #expect(try fixture.disk.segmentBytes() < before / 2)
        let logAfterReopen = try reopenedLog(fixture)
        #expect(logAfterReopen.log.activeSegment == fixture.log.activeSegment)
        // The numbers are never used again.
        for _ in 0..<30 {
            try fixture.log.prepareSegments()
            try fixture.write { $0.append(1, size: 900) }
        }
        #expect(fixture.log.segmentUsages.allSatisfy { !retired.contains($0.segment) })
        _ = try reopenedLog(fixture)
    }

    @Test func sparseSegmentsAreCopiedAndEntriesStayReadable() throws {
        var fixture = try filledLog(entries: 100)
        let old = fixture.model.locations
        try fixture.write { $0.snapshot(1, at: 99, bytes: [1], chunk: 1) { $0.isMultiple(of: 10) } }
        let retired = try fixture.reclaim()
        #expect(!retired.isEmpty)
        try fixture.verifyEntries()
        let movedLocations = fixture.model.locations.filter { old[$0.key] != $0.value }
        #expect(!movedLocations.isEmpty)
        _ = try reopenedLog(fixture)
        // Reading an old location returns the entry while the file exists and an error afterwards, never other bytes.
        let names = try fixture.disk.list()
        for (key, location) in old where fixture.model.locations[key] != location && retired.contains(location.segment)
        {
            var reader = EntryReader(disk: fixture.disk)
            let name = name(of: location.segment)
            if names.contains(name) {
                #expect(try reader.read(location).index == location.index)
            } else {
                #expect(throws: EntryReadFailure.damaged(location)) { try reader.read(location) }
            }
        }
    }

    @Test func openDescriptorOfRecycledSegmentNeverReturnsWrongEntry() throws {
        var fixture = try filledLog(entries: 100)
        let old = fixture.model.locations.values.sorted { $0.index < $1.index }
        var reader = EntryReader(disk: fixture.disk)
        for result in reader.read(old) { _ = try result.get() }
        try fixture.write { $0.snapshot(1, at: 99, bytes: [1], chunk: 1) { _ in false } }
        let retired = try fixture.reclaim()
        for _ in 0..<60 {
            try fixture.log.prepareSegments()
            try fixture.write { $0.append(1, size: 900) }
            try fixture.reclaim()
        }
        for location in old where retired.contains(location.segment) {
            do throws(EntryReadFailure) {
                // A file that was removed and not recycled still holds the entry.
                #expect(try reader.read(location).index == location.index)
            } catch {
                #expect(error == .damaged(location))
            }
        }
        for location in old where retired.contains(location.segment) {
            reader.forget(location.segment)
            #expect(throws: EntryReadFailure.damaged(location)) { try reader.read(location) }
        }
    }

    @Test func retiredSegmentFilesAreRecycled() throws {
        var fixture = try filledLog(entries: 100)
        try fixture.write { $0.snapshot(1, at: 99, bytes: [1], chunk: 1) { _ in false } }
        #expect(try !fixture.reclaim().isEmpty)
        let names = try fixture.disk.list()
        let count = names.count
        // New segments reuse old files. Recovery must ignore the old frames in those files.
        for _ in 0..<100 {
            try fixture.log.prepareSegments()
            try fixture.write { $0.append(1, size: 700) }
        }
        try fixture.write { $0.snapshot(1, at: 190, bytes: [2], chunk: 1) { _ in false } }
        try fixture.reclaim()
        #expect(try fixture.disk.list().count <= count + 1)
        for _ in 0..<3 { _ = try reopenedLog(fixture) }
    }

    @Test func unreadableLiveRecordPreventsReclaimingItsSegment() throws {
        var fixture = try filledLog(entries: 100)
        let location = try #require(fixture.model.locations[LogModel.Key(group: 1, index: 10)])
        let name = name(of: location.segment)
        var bytes = fixture.disk.contents(name)
        bytes[Int(location.offset) + 70] ^= 1
        fixture.disk.replace(name, with: bytes)
        try fixture.write { $0.snapshot(1, at: 99, bytes: [1], chunk: 1) { $0.isMultiple(of: 10) } }
        #expect(try !fixture.reclaim().contains(location.segment))
        #expect(try fixture.disk.list().contains(name))
        // Once the entry is repaired from a peer's copy, the segment can be reclaimed.
        try fixture.write { _ in [.entry(entry(10, term: location.term.rawValue, group: 1, size: 900))] }
        #expect(try fixture.reclaim().contains(location.segment))
        _ = try reopenedLog(fixture)
    }

    @Test func truncationRecordOutlivesTruncatedEntries() throws {
        var fixture = try filledLog(entries: 40)
        try fixture.write { $0.truncate(1, after: 20) }
        for _ in 0..<30 {
            try fixture.log.prepareSegments()
            try fixture.write { $0.append(1, size: 900) }
        }
        // Reclaim step by step, and recover from a copy of the disk after each retired segment.
        for _ in 0..<2_000 {
            let progress = try fixture.reclaimStep()
            if progress == .idle { break }
            if progress == .waiting { try fixture.flush() }
            if case .retired = progress { _ = try reopenedLog(fixture) }
        }
        try fixture.write { $0.remove(1) }
        try fixture.write { $0.create() }
        while true {
            let progress = try fixture.reclaimStep()
            if progress == .idle { break }
            if progress == .waiting { try fixture.flush() }
            if case .retired = progress { _ = try reopenedLog(fixture) }
        }
        // The removed group's segments have been reclaimed.
        #expect(fixture.log.segmentUsages.count <= 3)
    }

    /// Until a metadata snapshot covers the removal, a restart replays the command that created the group.
    @Test func removalRecordIsDroppedOnceMetadataSnapshotCoversIt() throws {
        var fixture = try filledLog()
        try fixture.write { $0.remove(1) }
        func cycleSegments(_ fixture: inout ModeledLog<MemoryDisk>) throws -> [GroupID] {
            for _ in 0..<200 {
                try fixture.log.prepareSegments()
                fixture.log.stage([], ticket: 1_000)
                try fixture.flush()
                try fixture.reclaim()
            }
            return try ModeledLog(disk: fixture.disk.clone()).store.removedGroups
        }
        #expect(try cycleSegments(&fixture) == [GroupID(1)])
        // A metadata snapshot that is written after a removal may still have a lower index than the removal.
        try fixture.write { _ in [.groupRemoved(group: GroupID(75), at: LogIndex(75))] }
        try fixture.write { _ in LogModel.snapshotRecords(0, at: 70, term: 1, bytes: [1], chunk: 1, live: []) }
        #expect(try cycleSegments(&fixture) == [GroupID(75)])
        try fixture.write { _ in LogModel.snapshotRecords(0, at: 80, term: 1, bytes: [1], chunk: 1, live: []) }
        #expect(try cycleSegments(&fixture) == [])
    }

    // MARK: Lost and damaged data

    @Test func lostSegmentDisablesVotingButRetiredSegmentDoesNot() throws {
        var fixture = try filledLog(entries: 100)
        try fixture.write { $0.snapshot(1, at: 99, bytes: [1], chunk: 1) { $0 > 60 } }
        let retired = try fixture.reclaim()
        #expect(!retired.isEmpty)
        _ = try reopenedLog(fixture)
        for account in fixture.log.segmentUsages {
            let name = name(of: account.segment)
            let copy = fixture.disk.clone()
            copy.lose(name)
            for _ in 0..<2 { #expect(try !ModeledLog(disk: copy).store.mayVote, "\(name)") }
        }
    }

    @Test func directoryWithoutLiveRecordsIsNotFresh() throws {
        var fixture = try filledLog(entries: 60)
        try fixture.write { $0.remove(1) }
        // Fill and reclaim segments with empty frames, so that all of the group's segments are retired.
        for _ in 0..<200 {
            try fixture.log.prepareSegments()
            fixture.log.stage([], ticket: 1_000)
            try fixture.flush()
            try fixture.reclaim()
        }
        let logAfterReopen = try ModeledLog(disk: fixture.disk)
        #expect(!logAfterReopen.store.isFresh && logAfterReopen.store.mayVote)
    }

    @Test func snapshotDamageIsRememberedAfterItsSegmentIsReclaimed() throws {
        var fixture = try filledLog(entries: 60)
        let pattern = (0..<200).map { UInt8(255 - $0) }
        try fixture.write { $0.snapshot(1, at: 60, bytes: pattern, chunk: 300) { _ in false } }
        fixture.log.stageSyncMarker()
        try fixture.flush()
        #expect(try !fixture.reclaim().isEmpty)
        let segment = fixture.log.activeSegment
        let name = name(of: segment)
        var retired: [UInt32] = []
        var bytes = fixture.disk.contents(name)
        let index = try #require(bytes.indices.dropLast(199).first { Array(bytes[$0..<$0 + 200]) == pattern })
        bytes[index] ^= 1
        fixture.disk.replace(name, with: bytes)
        for newGroup in 100..<104 as Range<UInt64> {
            var logAfterReopen = try ModeledLog(disk: fixture.disk, nextGroup: 2)
            let group = try #require(logAfterReopen.store.groups.first)
            #expect(!group.mayVote && !group.mayLead && group.snapshot == nil)
            // Drop the unusable group. A new group then leaves sparse segments, which reclamation copies.
            logAfterReopen.model = LogModel()
            logAfterReopen.model.nextGroup = newGroup
            try logAfterReopen.write { $0.create() }
            for _ in 0..<60 {
                try logAfterReopen.log.prepareSegments()
                try logAfterReopen.write { $0.append(newGroup, size: 900) }
            }
            try logAfterReopen.write { $0.snapshot(newGroup, at: 60, bytes: [1], chunk: 1) { $0.isMultiple(of: 4) } }
            retired += try logAfterReopen.reclaim()
        }
        // The segment with the snapshot mark has been retired too.
        #expect(retired.contains(segment))
        // A snapshot at a lower index does not repair the group, because later entries are still missing.
        var restarted = try ModeledLog(disk: fixture.disk, nextGroup: 2)
        try restarted.write { _ in LogModel.snapshotRecords(1, at: 40, term: 1, bytes: [1], chunk: 1, live: []) }
        let short = try #require(try ModeledLog(disk: fixture.disk, nextGroup: 2).store.groups.first)
        #expect(!short.mayVote && !short.mayLead && short.snapshot?.index == LogIndex(40))
        // A snapshot at a higher index repairs the group.
        var repaired = try ModeledLog(disk: fixture.disk, nextGroup: 2)
        try repaired.write { _ in LogModel.snapshotRecords(1, at: 70, term: 1, bytes: [1], chunk: 1, live: []) }
        let group = try #require(try ModeledLog(disk: fixture.disk, nextGroup: 2).store.groups.first)
        #expect(group.mayVote && group.mayLead && group.snapshot?.index == LogIndex(70))
    }

    @Test func damagedFooterBlocksNeitherRecoveryNorReclamation() throws {
        let fixture = try filledLog(entries: 100)
        for number in 2...4 {
            let copy = fixture.disk.clone()
            let name = name(of: UInt32(number))
            var bytes = copy.contents(name)
            bytes[bytes.count - 500] ^= 1
            copy.replace(name, with: bytes)
            var logAfterReopen = try ModeledLog(disk: copy, nextGroup: 2)
            #expect(logAfterReopen.store.mayVote && logAfterReopen.model.groups == fixture.model.groups)
            try logAfterReopen.write { $0.snapshot(1, at: 99, bytes: [1], chunk: 1) { $0.isMultiple(of: 10) } }
            #expect(try logAfterReopen.reclaim().contains(UInt32(number)))
            _ = try reopenedLog(logAfterReopen)
        }
    }

    // MARK: Crashes

    @Test func aCrashAtAnyStepOfReclamationLosesNothing() throws {
        let fixture = try filledLog(entries: 40)
        let before = fixture.model.groups
        var ends = 0
        var operations = 0
        while ends < 3 {
            operations += 1
            let copy = fixture.disk.clone()
            let stoppingDisk = StoppingDisk(copy, stopAfter: operations)
            var after = before
            var isDurable = false
            do {
                var log = try ModeledLog(disk: stoppingDisk, nextGroup: 2, seed: UInt64(operations))
                defer { isDurable = log.completed > 0 }
                log.stage { $0.snapshot(1, at: 39, bytes: [5, 6], chunk: 1) { $0.isMultiple(of: 9) } }
                after = log.model.groups
                try log.flush()
                try log.reclaim()
                // A spare file is recycled, too.
                try log.log.prepareSegments()
                for _ in 0..<15 {
                    try log.write { _ in [] }
                    try log.log.prepareSegments()
                }
                ends += 1
            } catch is LogStoreFailure {
            } catch is DiskFailure {}
            for seed in 0..<6 as Range<UInt64> {
                let crashedDisk = copy.clone()
                var random = SeededRandom(seed: seed)
                crashedDisk.crash(&random)
                for _ in 0..<2 {
                    let logAfterReopen = try ModeledLog(disk: crashedDisk, nextGroup: 2)
                    #expect(
                        logAfterReopen.store.mayVote
                            && logAfterReopen.store.groups.allSatisfy { $0.mayVote && $0.mayLead })
                    let recoveredGroups = logAfterReopen.model.groups
                    #expect(
                        recoveredGroups == after || (recoveredGroups == before && !isDurable),
                        "\(operations) operations")
                    try logAfterReopen.verifyEntries()
                }
            }
        }
        // Opening the log, the snapshot, and a dozen copies and retirements take more than 50 disk operations.
        #expect(operations > 50)
    }

    @Test func retiredSegmentListSurvivesDamageToOneCopy() throws {
        var fixture = try filledLog(entries: 100)
        try fixture.write { $0.snapshot(1, at: 99, bytes: [1], chunk: 1) { _ in false } }
        try fixture.reclaim()
        let image = fixture.disk.contents("store")
        #expect(image.count > 12_288)
        let listOffsets = image.indices.filter { $0 >= 8_192 && image[$0] != 0 }
        #expect(listOffsets.count >= 16)
        for index in listOffsets {
            let copy = fixture.disk.clone()
            var bytes = image
            bytes[index] ^= 4
            copy.replace("store", with: bytes)
            #expect(try ModeledLog(disk: copy).store.mayVote)
            bytes[index < 12_288 ? index + 4_096 : index - 4_096] ^= 4
            copy.replace("store", with: bytes)
            #expect(throws: LogStoreFailure.identityDamaged) { try ModeledLog(disk: copy) }
        }
    }
}
