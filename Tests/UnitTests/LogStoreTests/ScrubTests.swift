import Glibc
import LogStore
import Primitives
import Synchronization
import Testing

/// The background check of sealed segments, and the handling of the damage that it finds.
@Suite struct ScrubTests {
    private static func name(of segment: UInt32) -> String {
        let digits = String(segment)
        return "segment-" + String(repeating: "0", count: 10 - digits.count) + digits
    }

    /// Returns a log of many small segments. The first segment has the group's control records.
    private func filledLog(entries count: Int = 70, size: Int = 900) throws -> ModeledLog<MemoryDisk> {
        var fixture = try ModeledLog(disk: MemoryDisk())
        try fixture.write { $0.create() + $0.vote(1, for: 2) + $0.configure(1, "three nodes") }
        for _ in 0..<count {
            try fixture.log.prepareSegments()
            try fixture.write { $0.append(1, size: size) }
        }
        return fixture
    }

    /// Runs one scrub pass and returns the reports of the damaged segments.
    private func scrub(_ fixture: inout ModeledLog<MemoryDisk>) -> [ScrubReport] {
        var reports: [ScrubReport] = []
        while let job = fixture.log.nextScrub() {
            let report = fixture.log.scrubbed(job.run(on: fixture.disk))
            if !report.isClean { reports.append(report) }
        }
        return reports
    }

    private func corruptByte(_ disk: MemoryDisk, _ segment: UInt32, _ position: Int) {
        var bytes = disk.contents(ScrubTests.name(of: segment))
        bytes[position] ^= 0x10
        disk.replace(ScrubTests.name(of: segment), with: bytes)
    }

    @Test func aPassReadsEverySealedSegmentAndFindsNothingInACleanStore() throws {
        var fixture = try filledLog()
        for _ in 0..<2 {
            var read: [UInt32] = []
            while let job = fixture.log.nextScrub() {
                let report = fixture.log.scrubbed(job.run(on: fixture.disk))
                #expect(report.isClean && report.bytes >= 16 << 10)
                read.append(job.segment)
            }
            #expect(read == fixture.log.segmentUsages.filter(\.isSealed).map(\.segment) && read.count >= 3)
        }
        // Repeat after a restart, when the log knows the segments only from their footers.
        var reopenedLog = try ModeledLog(disk: fixture.disk.clone(), nextGroup: 2)
        #expect(scrub(&reopenedLog).isEmpty)
    }

    @Test func passEndsEvenIfLogKeepsGrowing() throws {
        var fixture = try filledLog()
        var read = 0
        let sealed = fixture.log.segmentUsages.count { $0.isSealed }
        while let job = fixture.log.nextScrub() {
            _ = fixture.log.scrubbed(job.run(on: fixture.disk))
            read += 1
            for _ in 0..<20 {
                try fixture.log.prepareSegments()
                try fixture.write { $0.append(1, size: 900) }
            }
        }
        #expect(read == sealed)
    }

    @Test func aLogWithoutSealedSegmentsIsIdle() throws {
        var fixture = try filledLog(entries: 1)
        #expect(fixture.log.nextScrub() == nil)
    }

    @Test func flippingAnyNonzeroByteOfSealedSegmentIsDetected() throws {
        var fixture = try filledLog()
        let image = fixture.disk.contents(ScrubTests.name(of: 1))
        for position in image.indices where image[position] != 0 {
            corruptByte(fixture.disk, 1, position)
            let next = fixture.log.nextScrub()
            let job = try #require(next)
            #expect(job.segment == 1)
            #expect(!fixture.log.scrubbed(job.run(on: fixture.disk)).isClean, "byte \(position)")
            while fixture.log.nextScrub() != nil {}
            fixture.disk.replace(ScrubTests.name(of: 1), with: image)
        }
    }

    @Test func damagedEntryIsReportedWithItsLocation() throws {
        var fixture = try filledLog()
        for (_, location) in fixture.model.locations where location.segment < fixture.log.activeSegment {
            corruptByte(fixture.disk, location.segment, Int(location.offset + location.length) - 1)
            let reports = scrub(&fixture)
            #expect(reports.map(\.entries) == [[location]])
            #expect(reports.allSatisfy { $0.problems.isEmpty && $0.records.isEmpty })
            corruptByte(fixture.disk, location.segment, Int(location.offset + location.length) - 1)
        }
        #expect(scrub(&fixture).isEmpty)
    }

    @Test func repairedEntryIsReadFromItsNewLocation() throws {
        var fixture = try filledLog()
        let location = try #require(fixture.model.locations[LogModel.Key(group: 1, index: 10)])
        corruptByte(fixture.disk, location.segment, Int(location.offset) + 70)
        #expect(scrub(&fixture).flatMap(\.entries) == [location])
        try fixture.write { _ in [.entry(entry(10, term: location.term.rawValue, group: 1, size: 900))] }
        try fixture.verifyEntries()
        #expect(fixture.model.locations[LogModel.Key(group: 1, index: 10)] != location)
    }

    @Test func damagedConfigurationIsDistinguishedFromAbsentOne() throws {
        let fixture = try filledLog()
        let (segment, index) = try #require(find(Array("three nodes".utf8), fixture))
        corruptByte(fixture.disk, segment, index)
        var random = SeededRandom(seed: 2)
        let (_, store) = try NodeLog.open(disk: fixture.disk, configuration: LogFixture.small, randomness: &random)
        let group = try #require(store.group(1))
        #expect(group.configuration == Bytes() && !group.mayVote && !group.mayLead)
        // `lostThrough` is only an upper bound on the last index of the log.
        #expect(group.lostThrough == group.entries.last?.index)
    }

    @Test func damagedControlRecordsAreReportedOnlyWhileLive() throws {
        var fixture = try filledLog()
        let state = (0..<200).map { UInt8(255 - $0) }
        try fixture.write { $0.snapshot(1, at: 40, bytes: state, chunk: 300) { _ in true } }
        for _ in 0..<30 {
            try fixture.log.prepareSegments()
            try fixture.write { $0.append(1, size: 900) }
        }
        let texts: [([UInt8], DamagedRecord.Kind)] = [
            (Array("group 1".utf8), .groupCreated), (Array("three nodes".utf8), .configuration), (state, .snapshot),
        ]
        for (text, kind) in texts {
            let (segment, index) = try #require(find(text, fixture))
            corruptByte(fixture.disk, segment, index)
            let reports = scrub(&fixture)
            let record = try #require(reports.flatMap(\.records).first { $0.kind == kind })
            #expect(record.group == GroupID(1) && record.segment == segment)
            #expect(record.offset <= index && record.offset > index - 20)
        }
        // Damage to a superseded record is not reported.
        try fixture.write { $0.configure(1, "five nodes") + [.groupCreated(group: GroupID(1), Bytes("group 1"))] }
        try fixture.write { $0.snapshot(1, at: 60, bytes: [1], chunk: 1) { _ in true } }
        #expect(scrub(&fixture).isEmpty)
    }

    private func find(_ text: [UInt8], _ fixture: ModeledLog<MemoryDisk>) -> (UInt32, Int)? {
        for account in fixture.log.segmentUsages where account.isSealed {
            let bytes = fixture.disk.contents(ScrubTests.name(of: account.segment))
            let starts = bytes.indices.dropLast(text.count)
            if let index = starts.first(where: {
                bytes[$0] == text[0] && bytes[$0..<$0 + text.count].elementsEqual(text)
            }) {
                return (account.segment, index)
            }
        }
        return nil
    }

    // MARK: Segments

    /// Live records are copied out of a segment with a damaged header, frame or footer, and survive a restart.
    @Test func damagedSegmentIsEvacuatedAndRetired() throws {
        // The segments are mostly live, so only damage triggers reclamation.
        let fixture = try filledLog(size: 1_800)
        let length = fixture.disk.contents(ScrubTests.name(of: 2)).count
        // Both header copies, the first frame's header, the footer, and the trailer.
        for position in [10, 2_060, 4_100, length - 600, length - 512 + 20] {
            var copy = try ModeledLog(disk: fixture.disk.clone(), nextGroup: 2)
            #expect(scrub(&copy).isEmpty)
            corruptByte(copy.disk, 2, position)
            let reports = scrub(&copy)
            let report = try #require(reports.first)
            #expect(report.segment == 2 && !report.problems.isEmpty, "byte \(position)")
            let retired = try copy.reclaim()
            #expect(retired == [2], "byte \(position)")
            try copy.verifyEntries()
            #expect(scrub(&copy).isEmpty)
            let reopenedLog = try ModeledLog(disk: copy.disk.clone(), nextGroup: 2)
            #expect(
                reopenedLog.model.groups == fixture.model.groups && reopenedLog.model.locations == copy.model.locations)
            #expect(reopenedLog.store.mayVote && reopenedLog.store.groups.allSatisfy { $0.mayLead })
        }
    }

    /// With both the footer and the last frame's header damaged, the segment may hold unknown live records.
    @Test func segmentWithUnknownContentsIsNotRetired() throws {
        var fixture = try filledLog(size: 1_800)
        let name = ScrubTests.name(of: 2)
        var bytes = fixture.disk.contents(name)
        let last = try #require(fixture.model.locations.values.filter { $0.segment == 2 }.max { $0.offset < $1.offset })
        // Damage the footer and the header of the last frame, whose only copy is in the next segment.
        bytes[Int(last.offset) / 512 * 512 + 8] ^= 1
        bytes[bytes.count - 600] ^= 1
        fixture.disk.replace(name, with: bytes)
        #expect(scrub(&fixture).contains { $0.segment == 2 && !$0.problems.isEmpty })
        let retired = try fixture.reclaim()
        #expect(retired == [])
        try fixture.verifyEntries()
    }

    /// Reclamation skips the damaged segment until a scrub has checked it.
    @Test func damagedSegmentWithoutLiveRecordsIsRetiredAfterScrub() throws {
        var fixture = try filledLog(entries: 100)
        corruptByte(fixture.disk, 2, fixture.disk.contents(ScrubTests.name(of: 2)).count - 500)
        try fixture.write { $0.snapshot(1, at: 99, bytes: [1], chunk: 1) { _ in false } }
        let retired = try fixture.reclaim()
        #expect(retired.contains(3) && !retired.contains(2))
        #expect(scrub(&fixture).map(\.segment) == [2])
        #expect(try fixture.reclaim() == [2])
        try fixture.verifyEntries()
    }

    /// A transient read error is not damage.
    @Test func unreadableSegmentIsReportedOnlyAfterTwoConsecutivePasses() throws {
        var fixture = try filledLog()
        let disk = ReadErrorDisk(fixture.disk)
        disk.failReads(ScrubTests.name(of: 2), 0..<1 << 30)
        func reports() -> [UInt32] {
            var reports: [UInt32] = []
            while let job = fixture.log.nextScrub() {
                if !fixture.log.scrubbed(job.run(on: disk)).isClean { reports.append(job.segment) }
            }
            return reports
        }
        #expect(reports() == [])
        #expect(reports() == [2])
        disk.failReads(ScrubTests.name(of: 2), 0..<0)
        #expect(reports() == [])
        disk.failReads(ScrubTests.name(of: 2), 0..<1 << 30)
        #expect(reports() == [])
    }

    @Test func aSegmentThatIsMissingIsReported() throws {
        var fixture = try filledLog()
        fixture.disk.lose(ScrubTests.name(of: 2))
        #expect(scrub(&fixture).map(\.segment) == [2])
    }

    @Test func segmentRecycledDuringScrubIsNotReported() throws {
        var fixture = try filledLog(entries: 100)
        var jobs: [ScrubJob] = []
        while let job = fixture.log.nextScrub() { jobs.append(job) }
        try fixture.write { $0.snapshot(1, at: 99, bytes: [1], chunk: 1) { _ in false } }
        let retired = try fixture.reclaim()
        for _ in 0..<60 {
            try fixture.log.prepareSegments()
            try fixture.write { $0.append(1, size: 900) }
            try fixture.reclaim()
        }
        #expect(retired.count > 3)
        for job in jobs {
            let outcome = job.run(on: fixture.disk)
            #expect(fixture.log.scrubbed(outcome).isClean, "segment \(job.segment)")
        }
        #expect(scrub(&fixture).isEmpty)
    }

    @Test func staleDescriptorOfRecycledSegmentIsNotReported() throws {
        var fixture = try filledLog(entries: 100)
        let disk = SwitchingDisk(fixture.disk)
        // The job's descriptor refers to a file that has since been recycled as another segment. Skip the first
        // segment, because it holds live control records.
        _ = fixture.log.nextScrub()
        let next = fixture.log.nextScrub()
        let job = try #require(next)
        disk.file = try fixture.disk.open(ScrubTests.name(of: job.segment))
        try fixture.write { $0.snapshot(1, at: 99, bytes: [1], chunk: 1) { _ in false } }
        #expect(try fixture.reclaim().contains(job.segment))
        for _ in 0..<60 {
            try fixture.log.prepareSegments()
            try fixture.write { $0.append(1, size: 900) }
        }
        #expect(fixture.log.scrubbed(job.run(on: disk)).isClean)
    }

    @Test func cancelledScrubStopsReading() throws {
        var fixture = try filledLog()
        let next = fixture.log.nextScrub()
        let job = try #require(next)
        let disk = ReadErrorDisk(fixture.disk)
        _ = job.run(on: disk)
        for count in 0...disk.reads {
            let disk = ReadErrorDisk(fixture.disk)
            disk.cancel(after: count)
            _ = job.run(on: disk)
            // Each stage of the check may attempt one more read before it sees the cancellation.
            #expect(disk.reads <= count + 4, "called off after \(count)")
        }
    }

    // MARK: The thread

    @Test func writerScrubsInBackground() async throws {
        let disk = MemoryDisk()
        var fixture = try ModeledLog(disk: disk)
        try fixture.write { $0.create() }
        for _ in 0..<40 {
            try fixture.log.prepareSegments()
            try fixture.write { $0.append(1, size: 900) }
        }
        let location = try #require(fixture.model.locations[LogModel.Key(group: 1, index: 10)])
        corruptByte(disk, location.segment, Int(location.offset) + 70)
        var random = SeededRandom(seed: 2)
        let (log, _) = try NodeLog.open(disk: disk, configuration: LogFixture.small, randomness: &random)
        var configuration = ScrubConfiguration()
        configuration.interval = .milliseconds(1)
        configuration.rate = 1 << 30
        let (found, reports) = AsyncStream.makeStream(of: ScrubReport.self)
        let writer = DiskLogWriter(
            log: log, onCompletion: { _ in }, onFailure: { _ in }, scrub: configuration,
            onScrub: { reports.yield($0) })
        // Every pass reports the unrepaired damage. The fourth report proves that three passes are complete.
        var iterator = found.makeAsyncIterator()
        for _ in 0..<4 {
            let report = try #require(await iterator.next())
            #expect(report.entries == [location])
        }
        writer.shutdown()
        let totals = writer.scrubTotals
        #expect(totals.passes >= 3 && totals.segments >= 6 && totals.bytes > 6 * (16 << 10))
    }

    @Test func runningScrubDoesNotDelayShutdown() async throws {
        let fixture = try filledLog()
        var random = SeededRandom(seed: 2)
        let (log, _) = try NodeLog.open(
            disk: fixture.disk, configuration: LogFixture.small, randomness: &random)
        var configuration = ScrubConfiguration()
        configuration.interval = .milliseconds(1)
        // A segment would take hours.
        configuration.rate = 1
        let writer = DiskLogWriter(
            log: log, onCompletion: { _ in }, onFailure: { _ in }, scrub: configuration,
            onScrub: { Issue.record("found \($0)") })
        writer.shutdown()
        #expect(writer.scrubTotals.segments == 0)
    }
}

/// A disk on which every name opens the same file.
private final class SwitchingDisk: Disk {
    private let memory: MemoryDisk
    private let openedFile = Mutex<MemoryDisk.File?>(nil)

    init(_ memory: MemoryDisk) { self.memory = memory }

    var file: MemoryDisk.File? {
        get { openedFile.withLock { $0 } }
        set { openedFile.withLock { $0 = newValue } }
    }

    func list() throws(DiskFailure) -> [String] { try memory.list() }
    func open(_ name: String) throws(DiskFailure) -> MemoryDisk.File {
        guard let file else { throw .notFound(name) }
        return file
    }
    func create(_ name: String) throws(DiskFailure) -> MemoryDisk.File { try memory.create(name) }
    func length(of file: MemoryDisk.File) throws(DiskFailure) -> Int { try memory.length(of: file) }
    func read(
        _ file: MemoryDisk.File, at offset: Int, into buffer: UnsafeMutableRawBufferPointer
    ) throws(DiskFailure) -> Int { try memory.read(file, at: offset, into: buffer) }
    func write(_ file: MemoryDisk.File, at offset: Int, _ parts: [Bytes]) throws(DiskFailure) {
        try memory.write(file, at: offset, parts)
    }
    func sync(_ file: MemoryDisk.File) throws(DiskFailure) { try memory.sync(file) }
    func close(_ file: MemoryDisk.File) {}
    func rename(_ name: String, to newName: String) throws(DiskFailure) { try memory.rename(name, to: newName) }
    func exchange(_ name: String, _ other: String) throws(DiskFailure) { try memory.exchange(name, other) }
    func remove(_ name: String) throws(DiskFailure) { try memory.remove(name) }
    func syncDirectory() throws(DiskFailure) { try memory.syncDirectory() }
}
