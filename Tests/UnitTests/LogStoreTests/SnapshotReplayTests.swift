import LogStore
import Primitives
import Testing

/// Recovery of snapshots and of the gaps that they leave in the log.
@Suite struct SnapshotReplayTests {
    private static let group = GroupID(7)

    private func entries(_ range: ClosedRange<UInt64>, term: UInt64 = 1) -> [LogRecord] {
        range.map { .entry(entry($0, term: term)) }
    }

    private func snapshot(
        at index: UInt64, bytes: [UInt8] = Array(0..<100), chunk: Int = 30, live: [ClosedRange<UInt64>] = [],
        replacesLog: Bool = false
    ) -> [LogRecord] {
        LogModel.snapshotRecords(
            7, at: index, term: 1, bytes: bytes, chunk: chunk,
            live: live.map { LogIndex($0.lowerBound)...LogIndex($0.upperBound) }, replacesLog: replacesLog)
    }

    private func recoveredGroup(_ log: LogFixture) throws -> RecoveredGroup {
        try #require(try LogFixture(disk: log.disk).store.group(7))
    }

    /// In each segment, flips a bit in the last snapshot chunk that consists of the bytes `10..<29`.
    private func damageChunk(_ log: LogFixture) throws {
        let pattern = [UInt8](10..<29)
        var count = 0
        for name in try log.disk.list() where name.hasPrefix("segment-") {
            var bytes = log.disk.contents(name)
            let index = bytes.indices.dropLast(19).last { Array(bytes[$0..<$0 + 19]) == pattern }
            guard let index else { continue }
            bytes[index] ^= 1
            log.disk.replace(name, with: bytes)
            count += 1
        }
        #expect(count > 0)
    }

    /// Appends entries after the snapshot at index 9, damages that snapshot, and returns the recovered group.
    private func recoverAfterSnapshotDamage(_ log: inout LogFixture) throws -> RecoveredGroup {
        try log.append(entries(10...14, term: 2))
        try log.writeSyncMarker()
        let intact = try recoveredGroup(log)
        #expect(intact.snapshot != nil && intact.mayLead && indexes(intact.entries) == Array(10...14))
        try damageChunk(log)
        let group = try recoveredGroup(log)
        #expect(group.snapshot == nil && indexes(group.entries) == Array(1...14))
        return group
    }

    private func indexes(_ locations: [EntryLocation]) -> [UInt64] { locations.map(\.index.rawValue) }

    @Test func snapshotDropsEntriesOutsideItsLiveRanges() throws {
        var log = try LogFixture()
        try log.append(entries(1...20))
        try log.append(snapshot(at: 15, live: [2...3, 9...9, 15...15]))
        try log.append(entries(21...22))
        let group = try recoveredGroup(log)
        let recoveredSnapshot = try #require(group.snapshot)
        #expect(
            recoveredSnapshot.index == LogIndex(15) && recoveredSnapshot.term == Term(1)
                && recoveredSnapshot.bytes.toArray() == Array(0..<100))
        #expect(
            recoveredSnapshot.live == [
                LogIndex(2)...LogIndex(3), LogIndex(9)...LogIndex(9), LogIndex(15)...LogIndex(15),
            ])
        #expect(indexes(group.retained) == [2, 3, 9, 15] && indexes(group.entries) == Array(16...22))
        #expect(group.missing.isEmpty && group.mayVote && group.mayLead && group.lastIndex == LogIndex(22))
    }

    @Test func newestCompleteSnapshotIsRecovered() throws {
        var log = try LogFixture()
        try log.append(entries(1...20))
        try log.append(snapshot(at: 10, bytes: [1, 2, 3], live: [4...5]))
        try log.append(snapshot(at: 18, bytes: [], live: [5...5]))
        let group = try recoveredGroup(log)
        #expect(group.snapshot?.index == LogIndex(18) && group.snapshot?.bytes.isEmpty == true)
        #expect(indexes(group.retained) == [5] && indexes(group.entries) == [19, 20])
    }

    @Test func snapshotBeyondLastIndexReplacesLog() throws {
        var log = try LogFixture()
        try log.append(entries(1...5))
        try log.append([.truncate(group: SnapshotReplayTests.group, from: LogIndex(101))])
        try log.append(entries(40...40) + entries(90...90))
        try log.append(snapshot(at: 100, live: [3...3, 40...40, 90...90]))
        let group = try recoveredGroup(log)
        #expect(indexes(group.retained) == [3, 40, 90] && group.entries.isEmpty && group.lastIndex == LogIndex(100))
        #expect(group.mayVote && group.mayLead)
    }

    @Test func missingLiveEntryIsReported() throws {
        var log = try LogFixture()
        try log.append(entries(1...5))
        try log.append(snapshot(at: 9, live: [2...3, 7...8]))
        let group = try recoveredGroup(log)
        #expect(group.missing == [LogIndex(7), LogIndex(8)] && !group.mayLead && group.mayVote)
        try log.append(entries(7...8))
        let repaired = try recoveredGroup(log)
        #expect(repaired.missing.isEmpty && repaired.mayLead && indexes(repaired.retained) == [2, 3, 7, 8])
    }

    @Test func abandonedTransferEntriesAreIgnored() throws {
        var log = try LogFixture()
        try log.append(entries(1...5))
        try log.append(entries(40...40) + entries(42...43))
        let group = try recoveredGroup(log)
        #expect(indexes(group.entries) == Array(1...5) && group.mayVote && group.mayLead && group.damaged.isEmpty)
        // The log grows past the transfer's entries, which a truncation removes first.
        try log.append(entries(6...8))
        #expect(try indexes(recoveredGroup(log).entries) == Array(1...8))
        try log.append([.truncate(group: SnapshotReplayTests.group, from: LogIndex(9))])
        try log.append(entries(9...39))
        #expect(try indexes(recoveredGroup(log).entries) == Array(1...39))
    }

    @Test func abandonedTransferToEmptyLogIsNotDataLoss() throws {
        var log = try LogFixture()
        try log.append(entries(4...6))
        let group = try recoveredGroup(log)
        #expect(group.entries.isEmpty && group.mayVote && group.lostThrough == .zero)
        #expect(group.orphanedEntriesThrough == LogIndex(6))
    }

    /// An abandoned transfer leaves the same entries. Only the snapshot mark shows that records were lost.
    @Test func entriesAfterDamagedFirstSnapshotIndicateDataLoss() throws {
        var log = try LogFixture()
        try log.append(snapshot(at: 3) + entries(4...6))
        try log.writeSyncMarker()
        try damageChunk(log)
        let group = try recoveredGroup(log)
        #expect(group.entries.isEmpty && !group.mayVote && !group.mayLead && group.lostThrough == LogIndex(6))
    }

    /// Shows why a replica must truncate after its last entry when a transfer was interrupted.
    @Test(arguments: [false, true]) func strayTransferEntryReappearsUnlessTruncated(isTruncated: Bool) throws {
        var log = try LogFixture()
        try log.append(entries(1...3) + entries(4...4, term: 3))
        try log.append(entries(2...2, term: 2))
        #expect(try indexes(recoveredGroup(log).entries) == [1, 2])
        if isTruncated { try log.append([.truncate(group: SnapshotReplayTests.group, from: LogIndex(3))]) }
        try log.append(entries(3...3, term: 2))
        #expect(try indexes(recoveredGroup(log).entries) == (isTruncated ? [1, 2, 3] : [1, 2, 3, 4]))
    }

    @Test func newEntryDropsOnlyLaterEntriesOfOlderTerms() throws {
        var log = try LogFixture()
        try log.append(entries(1...6))
        try log.append(entries(20...20, term: 3))
        try log.append(entries(3...3, term: 2))
        try log.append(snapshot(at: 30, live: [2...3, 20...20]))
        let group = try recoveredGroup(log)
        #expect(group.retained.map(\.term.rawValue) == [1, 2, 3] && group.missing.isEmpty)
    }

    @Test func truncationKeepsSnapshotAndRetainedEntries() throws {
        var log = try LogFixture()
        try log.append(entries(1...20))
        try log.append(snapshot(at: 10, live: [4...5]))
        try log.append([.truncate(group: SnapshotReplayTests.group, from: LogIndex(13))])
        try log.append(entries(13...14, term: 2))
        let group = try recoveredGroup(log)
        #expect(indexes(group.retained) == [4, 5] && indexes(group.entries) == [11, 12, 13, 14])
        #expect(group.entries.map(\.term.rawValue) == [1, 1, 2, 2])
    }

    @Test func aRemovedGroupHasNoSnapshot() throws {
        var log = try LogFixture()
        try log.append(entries(1...5))
        try log.append(snapshot(at: 5))
        try log.append([.groupRemoved(group: SnapshotReplayTests.group, at: LogIndex(5))])
        #expect(try LogFixture(disk: log.disk).store.groups.isEmpty)
        try log.append([.groupCreated(group: SnapshotReplayTests.group, Bytes("again"))])
        let group = try recoveredGroup(log)
        #expect(group.snapshot == nil && group.entries.isEmpty && group.mayLead)
    }

    /// A replica is removed and added again. Its creation record is written twice, and the first one is reclaimed.
    @Test func repeatedCreationRecordAfterRemovalKeepsLog() throws {
        let id = SnapshotReplayTests.group
        let created = LogRecord.groupCreated(group: id, Bytes("again"))
        var log = try LogFixture()
        var others: [EntryLocation] = []
        func fillSegment() throws -> UInt32 {
            let segment = log.log.activeSegment
            while log.log.activeSegment == segment {
                try log.log.prepareSegments()
                others += try log.append([.entry(entry(UInt64(others.count + 1), group: 8, size: 900))])
            }
            return segment
        }
        try log.append(entries(1...9) + [.groupRemoved(group: id, at: LogIndex(5))])
        _ = try fillSegment()
        try log.append([created])
        let middle = try fillSegment()
        let vote = LogRecord.hardState(group: id, term: Term(1), vote: NodeID(2))
        try log.append([vote] + entries(1...5) + [created] + entries(6...8))
        log.log.release(others.filter { $0.segment == middle }.map { SegmentRelease($0) })
        for _ in 0..<100 {
            _ = try log.log.reclaimStep { $0.map { $0.segment != middle } }
            try log.flush()
        }
        try #require(log.log.takeRetiredSegments() == [middle])
        let group = try recoveredGroup(log)
        #expect(indexes(group.entries) == Array(1...8) && group.vote == NodeID(2))
    }

    @Test func snapshotNeedsAllChunksAndItsMark() throws {
        var log = try LogFixture()
        try log.append(entries(1...5))
        try log.append(Array(snapshot(at: 4, bytes: Array(100..<200)).dropLast()))
        #expect(try recoveredGroup(log).snapshot == nil)
        // Write the snapshot again with different bytes and chunk sizes.
        try log.append(snapshot(at: 4, bytes: Array(0..<90), chunk: 45))
        #expect(try recoveredGroup(log).snapshot?.bytes.toArray() == Array(0..<90))
        // A mark whose chunks are not all there does not count.
        try log.append(Array(snapshot(at: 5).dropFirst()))
        let group = try recoveredGroup(log)
        #expect(group.snapshot?.index == LogIndex(4) && indexes(group.entries) == [5] && group.mayLead)
    }

    @Test func flippedByteInSnapshotFallsBackToOlderSnapshot() throws {
        var log = try LogFixture()
        try log.append([.groupCreated(group: SnapshotReplayTests.group, Bytes("p"))] + entries(1...6))
        try log.append(snapshot(at: 3, bytes: [9, 9], live: [2...2]))
        let mark = log.disk.contents(firstSegment)
        try log.append(snapshot(at: 6, live: [2...2, 4...4]))
        try log.writeSyncMarker()
        let image = log.disk.contents(firstSegment)
        let changedOffsets = image.indices.filter { image[$0] != mark[$0] }
        let range = try #require(changedOffsets.first)...(try #require(changedOffsets.last))
        var fallbacks = 0
        for position in range {
            let copy = log.disk.clone()
            var bytes = image
            bytes[position] ^= 0x10
            copy.replace(firstSegment, with: bytes)
            let group = try #require(try LogFixture(disk: copy).store.group(7))
            if group.snapshot?.index == LogIndex(6) {
                #expect(group.snapshot?.bytes.toArray() == Array(0..<100) && indexes(group.retained) == [2, 4])
            } else {
                // All entries after the older snapshot still exist, so nothing is lost.
                fallbacks += 1
                #expect(group.snapshot?.bytes.toArray() == [9, 9] && indexes(group.retained) == [2])
                #expect(indexes(group.entries) == [4, 5, 6] && group.mayLead)
            }
        }
        #expect(fallbacks >= 100)
    }

    @Test func gapLeftByDamagedSnapshotDisablesVotingAndLeading() throws {
        var log = try LogFixture()
        try log.append(entries(1...6))
        try log.append(snapshot(at: 9))
        try log.append(entries(10...12))
        try log.writeSyncMarker()
        try damageChunk(log)
        let group = try recoveredGroup(log)
        #expect(group.snapshot == nil && indexes(group.entries) == Array(1...6))
        #expect(!group.mayVote && !group.mayLead)
        // The replica may have acknowledged entries up to the last one written, but none beyond it.
        #expect(group.lostThrough == LogIndex(12))
    }

    /// The entries below the leader's snapshot are from a divergent log. They must not be joined to the later entries.
    @Test func damagedSnapshotThatReplacedLogDisablesVotingAndLeading() throws {
        var log = try LogFixture()
        try log.append(entries(1...12))
        let truncation = LogRecord.truncate(group: SnapshotReplayTests.group, from: LogIndex(10))
        try log.append([truncation] + snapshot(at: 9, bytes: Array(10..<29), replacesLog: true))
        #expect(try recoveredGroup(log).snapshot?.replacesLog == true)
        let group = try recoverAfterSnapshotDamage(&log)
        #expect(!group.mayVote && !group.mayLead && group.lostThrough == LogIndex(14))
    }

    /// A transfer overwrote the end of a divergent log, so the entries look like one contiguous log. The snapshot's
    /// last entry was therefore present, and no truncation was written.
    @Test func damagedSnapshotOverDivergentLogDisablesVotingAndLeading() throws {
        var log = try LogFixture()
        try log.append(entries(1...9))
        try log.append(entries(6...9, term: 2))
        try log.append(snapshot(at: 9, bytes: Array(10..<29), live: [6...9], replacesLog: true))
        let group = try recoverAfterSnapshotDamage(&log)
        #expect(!group.mayVote && !group.mayLead && group.lostThrough == LogIndex(14))
    }

    /// A replica truncates after its last entry once its log is verified. Its own snapshot there replaces no entries.
    @Test func damagedOwnSnapshotAtTruncationPointKeepsVoting() throws {
        var log = try LogFixture()
        try log.append(entries(1...9))
        try log.append([.truncate(group: SnapshotReplayTests.group, from: LogIndex(10))])
        try log.append(snapshot(at: 9, bytes: Array(10..<29)))
        let group = try recoverAfterSnapshotDamage(&log)
        #expect(group.mayVote && group.mayLead)
    }

    /// Reclamation copies the mark to another segment.
    @Test func copiedSnapshotMarkKeepsReplacesLogFlag() throws {
        var log = try LogFixture()
        var dead: [EntryLocation] = []
        func fill(_ range: ClosedRange<UInt64>) throws {
            for index in range {
                try log.log.prepareSegments()
                dead += try log.append([.entry(entry(index, group: 8, size: 900))])
            }
        }
        try log.append([.groupCreated(group: GroupID(8), Bytes("p"))])
        // Put one live entry among many dead ones in each segment.
        for index in 1...9 as ClosedRange<UInt64> {
            try log.append(entries(index...index))
            try fill(index * 20...index * 20 + 19)
        }
        try log.append(snapshot(at: 9, bytes: Array(10..<29), live: [1...9], replacesLog: true))
        let segmentWithMark = log.log.activeSegment
        try fill(200...260)
        try log.append([.groupRemoved(group: GroupID(8), at: LogIndex(260))])
        log.log.release(dead.map { SegmentRelease($0) })
        for _ in 0..<1_000 {
            let progress = try log.log.reclaimStep { $0.map { $0.group == SnapshotReplayTests.group } }
            try log.flush()
            log.log.release(log.log.takeRelocations().map { SegmentRelease($0.from) })
            if progress == .idle { break }
        }
        #expect(log.log.takeRetiredSegments().contains(segmentWithMark))
        let group = try recoverAfterSnapshotDamage(&log)
        #expect(!group.mayVote && !group.mayLead)
    }
}
