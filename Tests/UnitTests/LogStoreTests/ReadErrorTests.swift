import LogStore
import Primitives
import Testing

/// Recovery must treat a read error as damage, never as the end of the log.
@Suite struct ReadErrorTests {
    /// Writes three frames of three entries each, without a final sync marker. Returns the disk and the locations.
    private func sampleLog() throws -> (disk: MemoryDisk, locations: [EntryLocation]) {
        var log = try LogFixture()
        var locations: [EntryLocation] = []
        for round in 0..<3 as Range<UInt64> {
            var records: [LogRecord] = [.hardState(group: GroupID(7), term: Term(round + 1), vote: nil)]
            for index in 0..<3 as Range<UInt64> { records.append(.entry(entry(3 * round + index + 1, size: 600))) }
            locations += try log.append(records)
        }
        return (log.disk, locations)
    }

    private func open(_ disk: ReadErrorDisk) throws -> RecoveredDirectory {
        var random = SeededRandom(seed: 1)
        let (log, store) = try NodeLog.open(disk: disk, configuration: LogFixture.small, randomness: &random)
        log.close()
        return store
    }

    /// A file that cannot be opened again, for lack of descriptors, would make an intact record look damaged.
    @Test func recoveryOpensNoFilePerGroup() throws {
        var log = try LogFixture()
        let ids: [UInt64] = Array(1...100)
        let payloads: [Bytes] = ids.map { Bytes("group \($0)") }
        for (id, payload) in zip(ids, payloads) { try log.append([.groupCreated(group: GroupID(id), payload)]) }
        let disk = ReadErrorDisk(log.disk)
        let found: [Bytes] = try open(disk).groups.compactMap(\.created)
        #expect(found == payloads)
        #expect(disk.opens < ids.count)
    }

    @Test func unreadableSectorNeverSilentlyShortensLog() throws {
        let (memory, locations) = try sampleLog()
        let last = try #require(locations.last)
        let end = (Int(last.offset + last.length) + 511) & ~511
        for sector in stride(from: 8_192, to: end, by: 512) {
            let disk = ReadErrorDisk(memory.clone())
            disk.failReads(firstSegment, sector..<sector + 512)
            let store = try open(disk)
            #expect(store.report.readErrors > 0)
            guard store.mayVote else {
                // Voting may be disabled only by damage to the last frame, whose directory has no second copy yet.
                #expect(sector >= Int(locations[6].offset) / 512 * 512 - 512)
                continue
            }
            let group = try #require(store.group(7))
            #expect(group.term == Term(3) && group.entries.map(\.index) == locations.map(\.index), "sector \(sector)")
            let hit = locations.filter { (sector..<sector + 512).overlaps(Int($0.offset)..<Int($0.offset + $0.length)) }
            #expect(group.damaged == hit.map(\.index), "sector \(sector)")
            #expect(group.mayLead == hit.isEmpty)
        }
    }

    @Test func unreadableSectorAtPossibleFrameStartDisablesVoting() throws {
        let (memory, locations) = try sampleLog()
        let last = try #require(locations.last)
        let end = (Int(last.offset + last.length) + 511) & ~511
        let hidden = ReadErrorDisk(memory.clone())
        hidden.failReads(firstSegment, end..<end + 512)
        #expect(try !open(hidden).mayVote)
        // After an idle period, the next frame starts at a page boundary.
        let page = (end + 4_095) / 4_096 * 4_096
        let later = ReadErrorDisk(memory.clone())
        later.failReads(firstSegment, page..<page + 4_096)
        #expect(try !open(later).mayVote)
        // No frame can start at any other offset.
        let other = ReadErrorDisk(memory.clone())
        other.failReads(firstSegment, page + 512..<page + 1_024)
        let store = try open(other)
        #expect(store.mayVote && store.group(7)?.lastIndex == LogIndex(9))
    }

    @Test func oneReadableHeaderCopyIsSufficient() throws {
        let (memory, _) = try sampleLog()
        for (name, copy) in [(firstSegment, 0), (firstSegment, 4_096), ("store", 0), ("store", 4_096)] {
            let disk = ReadErrorDisk(memory.clone())
            // A sector may be as large as a page.
            disk.failReads(name, copy..<copy + 4_096)
            let store = try open(disk)
            #expect(store.mayVote && store.group(7)?.lastIndex == LogIndex(9), "\(name) at \(copy)")
        }
    }

    /// A partial write to a page fails if the rest of the page is unreadable.
    @Test func logWithUnreadableLastPageOpensAndAcceptsWrites() throws {
        let (memory, locations) = try sampleLog()
        let last = try #require(locations.last)
        let end = (Int(last.offset + last.length) + 511) & ~511
        for page in [end / 4_096 * 4_096, (end + 4_095) / 4_096 * 4_096] {
            let disk = ReadErrorDisk(memory.clone())
            disk.failReads(firstSegment, page..<page + 4_096)
            disk.failPartialWritesToUnreadablePages()
            var random = SeededRandom(seed: 1)
            var (log, _) = try NodeLog.open(disk: disk, configuration: LogFixture.small, randomness: &random)
            log.stage([.entry(entry(10))], ticket: 1)
            let preparedFrame = try log.prepareFrame()
            let write = try #require(preparedFrame)
            try disk.write(write.file, at: write.offset, write.parts)
            try disk.sync(write.file)
            let location = try #require(log.frameDurable(write).first?.locations.first)
            log.close()
            var reader = EntryReader(disk: disk)
            #expect(try reader.read(location).index == LogIndex(10))
            _ = try open(disk)
        }
    }

    @Test func transientReadErrorDoesNotAffectRecovery() throws {
        let (memory, locations) = try sampleLog()
        let healthyDisk = ReadErrorDisk(memory.clone())
        _ = try open(healthyDisk)
        for count in 0..<healthyDisk.reads {
            let disk = ReadErrorDisk(memory.clone())
            disk.failReads(after: count, failures: 2)
            let store = try open(disk)
            let group = try #require(store.group(7))
            #expect(group.entries == locations && group.damaged.isEmpty && group.mayLead, "read \(count)")
        }
    }

    @Test func unreadableEntryDoesNotAffectAdjacentEntries() throws {
        let (memory, locations) = try sampleLog()
        let disk = ReadErrorDisk(memory)
        disk.failReads(firstSegment, Int(locations[4].offset)..<Int(locations[4].offset) + 1)
        var reader = EntryReader(disk: disk)
        let results = reader.read(locations)
        for (position, result) in results.enumerated() {
            switch result {
            case .success(let found): #expect(found.index == locations[position].index && position != 4)
            case .failure(let failure): #expect(position == 4 && failure == .damaged(locations[4]))
            }
        }
    }
}
