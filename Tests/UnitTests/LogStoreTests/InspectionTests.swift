import Glibc
import LogStore
import Primitives
import Testing

/// Offline, read-only inspection of a data directory.
@Suite struct InspectionTests {
    private static let group = GroupID(7)

    /// Returns a disk with several segments, most of them sealed. The log ends with a snapshot and a sync marker.
    private func sampleDisk() throws -> MemoryDisk {
        var log = try LogFixture()
        try log.append([
            .groupCreated(group: InspectionTests.group, Bytes("p")),
            .hardState(group: InspectionTests.group, term: Term(1), vote: NodeID(2)),
        ])
        for index in 1...40 as ClosedRange<UInt64> {
            try log.log.prepareSegments()
            try log.append([.entry(entry(index, size: 900))])
        }
        try log.append([
            .snapshotChunk(
                SnapshotChunk(
                    group: InspectionTests.group, index: LogIndex(10), term: Term(1), offset: 0, bytes: Bytes("state"))
            ),
            .snapshotCurrent(
                SnapshotCommit(
                    group: InspectionTests.group, index: LogIndex(10), term: Term(1), byteCount: 5,
                    live: [LogIndex(3)...LogIndex(4)])),
        ])
        try log.writeSyncMarker()
        return log.disk
    }

    private func verify(_ disk: MemoryDisk) throws -> DirectoryVerification {
        try DirectoryInspection(disk: disk).verify()
    }

    private func diskWithFlippedByte(_ disk: MemoryDisk, _ name: String, _ position: Int) -> MemoryDisk {
        let copy = disk.clone()
        var bytes = copy.contents(name)
        bytes[position] ^= 0x10
        copy.replace(name, with: bytes)
        return copy
    }

    @Test func intactDirectoryHasNoProblemsAndIsNotModified() throws {
        let disk = try sampleDisk()
        let names = try disk.list()
        let before = names.map { disk.contents($0) }
        let syncs = disk.syncs
        let result = try verify(disk)
        _ = try DirectoryInspection(disk: disk).contents()
        #expect(result.problems == [] && result.tornTails == [])
        #expect(result.frames == 43 && result.records == 44 && result.segments > 3)
        #expect(result.bytes > 40 * 900)
        #expect(try disk.list() == names && names.map { disk.contents($0) } == before && disk.syncs == syncs)
    }

    @Test func reportedContentsMatchRecovery() throws {
        let disk = try sampleDisk()
        let contents = try DirectoryInspection(disk: disk).contents()
        let store = try LogFixture(disk: disk.clone()).store
        let inspectedGroup = try #require(contents.groups.first)
        let expected = try #require(store.group(7))
        #expect(contents.directoryID == store.directoryID && contents.incarnation == Incarnation(1))
        #expect(contents.groups.count == 1 && inspectedGroup.recovered.entries == expected.entries)
        #expect(inspectedGroup.recovered.retained == expected.retained && inspectedGroup.recovered.retained.count == 2)
        #expect(inspectedGroup.recovered.term == Term(1) && inspectedGroup.recovered.vote == NodeID(2))
        #expect(
            inspectedGroup.recovered.created == Bytes("p") && inspectedGroup.recovered.mayVote
                && inspectedGroup.recovered.mayLead)
        #expect(inspectedGroup.recovered.snapshot?.bytes == Bytes("state"))
        let entryBytes = (expected.entries + expected.retained).reduce(0) { $0 + Int($1.length) }
        #expect(inspectedGroup.liveBytes > entryBytes && inspectedGroup.liveBytes < entryBytes + 100)
        #expect(contents.segments.first?.isSealed == true && contents.segments.first?.generation == 0)
        #expect(contents.segments.reduce(0) { $0 + $1.frames } == 43)
    }

    @Test func damagedRecordIsReportedWithItsLocation() throws {
        let disk = try sampleDisk()
        for location in try LogFixture(disk: disk.clone()).store.group(7)?.entries ?? [] {
            let name = "segment-000000000\(location.segment)"
            let result = try verify(diskWithFlippedByte(disk, name, Int(location.offset + location.length) - 1))
            let problem = try #require(result.problems.first)
            #expect(result.problems.count == 1)
            #expect(problem.segment == location.segment && problem.offset == Int(location.offset))
            #expect(problem.group == InspectionTests.group && problem.index == location.index)
            #expect(problem.description.contains("group 7, index \(location.index.rawValue): the checksum of"))
        }
    }

    @Test func flippingAnyNonzeroByteOfSealedSegmentIsDetected() throws {
        let disk = try sampleDisk()
        let image = disk.contents(firstSegment)
        // Skip zero bytes, which may be unchecked padding.
        for position in stride(from: 0, to: image.count, by: 1) where image[position] != 0 {
            let result = try verify(diskWithFlippedByte(disk, firstSegment, position))
            #expect(!result.problems.isEmpty, "byte \(position)")
            #expect(result.tornTails.isEmpty)
        }
    }

    @Test func flippingAnyNonzeroByteOfIdentityFileIsDetected() throws {
        let disk = try sampleDisk()
        let image = disk.contents("store")
        for position in image.indices where image[position] != 0 {
            #expect(try !verify(diskWithFlippedByte(disk, "store", position)).problems.isEmpty, "byte \(position)")
        }
        disk.replace("store", with: [UInt8](repeating: 0, count: image.count))
        #expect(try verify(disk).problems.map(\.description) == ["store: no copy is intact"])
        disk.lose("store")
        #expect(try verify(disk).problems.map(\.description) == ["store: the file is missing"])
    }

    @Test func tornTailIsReportedSeparatelyFromProblems() throws {
        var log = try LogFixture()
        try log.append([.entry(entry(1))])
        let last = try log.append([.entry(entry(2))])
        let torn = diskWithFlippedByte(log.disk, firstSegment, Int(last[0].offset))
        let result = try verify(torn)
        #expect(result.problems == [] && result.tornTails.count == 1 && result.frames == 1)
        #expect(result.tornTails.first?.what.contains("torn tail of 512 bytes") == true)
        // A sync marker proves that the frame was durable, so the same bit flip now counts as damage.
        try log.writeSyncMarker()
        let damaged = try verify(diskWithFlippedByte(log.disk, firstSegment, Int(last[0].offset)))
        #expect(damaged.tornTails == [] && damaged.problems.map(\.index) == [LogIndex(2)])
    }

    @Test func missingSegmentIsReported() throws {
        let disk = try sampleDisk()
        disk.lose("segment-0000000002")
        let problems = try verify(disk).problems.map(\.description)
        #expect(problems.contains { $0.hasPrefix("segment 2: missing; it follows segment 1 in the log") })
        #expect(problems.contains { $0.contains("no readable headers of frames") })
        #expect(try DirectoryInspection(disk: disk).contents().groups.first?.recovered.mayVote == false)
    }

    /// A retired segment's file may remain, either for recycling or because of a crash before its removal.
    @Test func retiredSegmentFileIsNotReportedAsGap() throws {
        var fixture = try ModeledLog(disk: MemoryDisk())
        try fixture.write { $0.create() }
        for _ in 0..<200 {
            try fixture.log.prepareSegments()
            try fixture.write { $0.append(1, size: 900) }
        }
        try fixture.write { $0.snapshot(1, at: 199, bytes: [1], chunk: 1) { _ in false } }
        let retired = try fixture.reclaim()
        #expect(try retired.contains { number in try fixture.disk.list().contains { $0.hasSuffix("0\(number)") } })
        #expect(try verify(fixture.disk).problems == [])
        #expect(try DirectoryInspection(disk: fixture.disk).contents().groups.allSatisfy(\.recovered.mayVote))
    }

    /// No footer refers to the active segment yet.
    @Test func missingUnsealedFirstSegmentIsReported() throws {
        var log = try LogFixture()
        try log.append([.entry(entry(1))])
        try log.log.prepareSegments()
        #expect(try verify(log.disk).problems == [])
        log.disk.lose(firstSegment)
        #expect(try verify(log.disk).problems.map(\.segment) == [1])
    }

    @Test func truncatedSegmentIsReported() throws {
        let disk = try sampleDisk()
        let image = disk.contents(firstSegment)
        for length in [0, 100, 4_096, 8_192, 9_000, image.count - 512, image.count - 1] {
            let copy = disk.clone()
            copy.replace(firstSegment, with: Array(image[..<length]))
            let problems = try verify(copy).problems
            #expect(problems.contains { $0.segment == 1 }, "cut to \(length)")
        }
    }

    @Test func directoryWithoutIdentityFileIsRejected() {
        #expect(throws: LogStoreFailure.identityMissing) { _ = try DirectoryInspection(disk: MemoryDisk()) }
    }

    @Test func readOnlyDiskCreatesNothingAndRespectsLock() throws {
        let path = "/tmp/warren-inspection-\(getpid())"
        #expect(throws: DiskFailure.notFound(path)) { _ = try ReadOnlyDisk(path: path) }
        #expect(access(path, F_OK) != 0)
        defer {
            unlink(path + "/" + FileDisk.lockName)
            rmdir(path)
        }
        do {
            let disk = try FileDisk(path: path)
            #expect(throws: DiskFailure.system(errno: EWOULDBLOCK, operation: "lock", file: FileDisk.lockName)) {
                _ = try ReadOnlyDisk(path: path)
            }
            _ = try disk.list()
        }
        let reader = try ReadOnlyDisk(path: path)
        let second = try ReadOnlyDisk(path: path)
        #expect(throws: DiskFailure.self) { _ = try FileDisk(path: path) }
        #expect(try second.list() == [FileDisk.lockName])
        #expect(try reader.list() == [FileDisk.lockName])
    }
}
