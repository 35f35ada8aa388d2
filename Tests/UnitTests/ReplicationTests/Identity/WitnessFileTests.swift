import Foundation
import LogStore
import Primitives
import Replication
import Testing

/// What a start learns from the machine's memory, and from the files `counts` and `stamp`.
@Suite struct WitnessFileTests {
    private let directoryID = DirectoryID(high: 1, low: 2)

    private func withDisk(_ body: (FileDisk) throws -> Void) throws {
        let path = FileManager.default.temporaryDirectory.appending(path: "witnesses-\(UUID())").path()
        defer { try? FileManager.default.removeItem(atPath: path) }
        try body(try FileDisk(path: path))
    }

    private func start(
        finding frame: UInt64, on directoryID: DirectoryID? = nil, after earlier: RememberedLog?,
        isRecovered: Bool = false
    ) -> RememberedLog {
        var found = RecoveredDirectory(
            directoryID: directoryID ?? self.directoryID, incarnation: Incarnation(1), isFresh: false, mayVote: true,
            groups: [], removedGroups: [])
        found.lastFrame = frame
        return RememberedLog(found, after: earlier, isRecovered: isRecovered)
    }

    @Test func memoryIsAWitnessOnlyForTheLogThatItHasFollowed() {
        let memory = start(finding: 10, after: nil, isRecovered: true)
        #expect(
            (9...12).map { start(finding: $0, after: memory).standing } == [.rolledBack, .current, .current, .unknown])
        #expect(start(finding: 10, on: DirectoryID(high: 3, low: 4), after: memory).standing == .unknown)
        #expect(start(finding: 10, after: start(finding: 10, after: nil)).standing == .unknown)
    }

    @Test func aRollbackIsRememberedButNotBlamedOnTheLatestDisk() {
        let memory = start(finding: 5, after: start(finding: 10, after: nil))
        #expect([5, 6, 10].map { start(finding: $0, after: memory).standing } == [.rolledBack, .rolledBack, .unknown])
    }

    @Test func twoProcessesDoNotShareTheirMemory() throws {
        try withDisk { disk in
            let memory = try MemoryFile(for: disk, directoryID: directoryID)
            defer { unlink(MemoryFileName.path(for: disk.path, runtimeDirectories: nil)) }
            #expect(throws: DiskFailure.self) { try MemoryFile(for: disk, directoryID: directoryID) }
            #expect(memory.log.standing == .unknown)
        }
    }

    @Test(arguments: [0, 4_096]) func aDamagedSlotNeverLowersTheCount(offset: Int) throws {
        try withDisk { disk in
            #expect(StoredCounts(on: disk, of: directoryID) == nil)
            var counts = StoredCounts(directoryID: directoryID)
            for count in UInt64(1)...4 {
                counts.sequence = count
                counts.advance(toAtLeast: 0)
                try counts.write(to: disk)
                #expect(StoredCounts(on: disk, of: directoryID) == counts)
            }
            #expect(StoredCounts(on: disk, of: DirectoryID(high: 3, low: 4)) == nil)
            #expect(try disk.overwrite("counts", at: offset + 30, with: Bytes("damage")))
            #expect(StoredCounts(on: disk, of: directoryID)?.own == (offset == 0 ? 4 : 5))
            #expect(StoredCounts(on: disk, of: directoryID)?.mayBeBehind == true)
            // Without any valid slot, the directory still needs a witness, and can have none.
            #expect(try disk.overwrite("counts", at: 4_096 - offset + 30, with: Bytes("damage")))
            #expect(StoredCounts(on: disk, of: directoryID)?.own == 0)
        }
    }

    @Test func aRollbackStaysMarkedUntilTheStampIsRenewed() throws {
        try withDisk { disk in
            for _ in 1...2 {
                try CopyDetectionStamp.markRolledBack(on: disk)
                #expect(try CopyDetectionStamp.origin(of: disk) == .rolledBack)
                // Release 0.5.0 ignores a stamp unless it has exactly two numbers.
                let words = try disk.text(of: "stamp", limit: 128)?.split(whereSeparator: \.isWhitespace)
                #expect(words?.compactMap { UInt64($0) } == [1, 1])
                try CopyDetectionStamp.renew(on: disk)
                #expect(try CopyDetectionStamp.origin(of: disk) == .original)
            }
        }
    }
}
