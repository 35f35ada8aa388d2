import Foundation
import LogStore
import Primitives
import Testing

/// The `next-start` file, in which a process leaves instructions for the next start on its data directory.
@Suite struct NextStartTests {
    private static func withDisk(_ body: (FileDisk, String) throws -> Void) throws {
        let path = FileManager.default.temporaryDirectory.appending(path: "next-start-\(UUID())").path()
        defer { try? FileManager.default.removeItem(atPath: path) }
        try body(try FileDisk(path: path), path)
    }

    private static func open(_ disk: FileDisk, from incarnation: UInt32 = 1) throws -> RecoveredDirectory {
        var randomness = SystemRandomNumberGenerator()
        let (log, store) = try NodeLog.open(
            disk: disk, configuration: LogConfiguration(segmentSize: 1 << 16, firstSegmentSize: 1 << 16),
            firstIncarnation: Incarnation(incarnation), randomness: &randomness)
        log.close()
        return store
    }

    @Test func anOrderForTheOlderReleaseIsIgnoredAndReplacesNoRealOne() throws {
        try NextStartTests.withDisk { disk, path in
            try NextStart.scheduleSetAsideForOlderRelease(on: disk)
            #expect(
                try String(contentsOfFile: path + "/next-start", encoding: .utf8).hasPrefix("set-aside set-aside-1\n"))
            var order = try NextStart(on: disk)
            #expect(order == NextStart())
            let name = try order.scheduleSetAside(on: disk)
            try NextStart.scheduleSetAsideForOlderRelease(on: disk)
            #expect(try NextStart(on: disk).setAside == name)
        }
    }

    @Test func fileRoundTripsAndIsDeletedWhenEmpty() throws {
        try NextStartTests.withDisk { disk, path in
            #expect(try NextStart(on: disk) == NextStart())
            var nextStart = NextStart()
            nextStart.minimumIncarnation = Incarnation(1_700_000_000)
            nextStart.acceptsOlderCopy = true
            try nextStart.write(to: disk)
            #expect(try NextStart(on: disk) == nextStart)
            try NextStart().write(to: disk)
            #expect(try FileManager.default.contentsOfDirectory(atPath: path) == ["lock"])
        }
    }

    @Test(arguments: [(0, true), (59, true), (-59, true), (61, false), (-61, false)])
    func anOperatorsWordLapsesAfterAnHour(minutes: Int, isTrusted: Bool) throws {
        try NextStartTests.withDisk { disk, _ in
            var nextStart = NextStart()
            nextStart.trustedAt = WallTime(milliseconds: 1_000 * 60_000)
            try nextStart.write(to: disk)
            let start = WallTime(milliseconds: UInt64(1_000 + minutes) * 60_000)
            #expect(try NextStart(on: disk).isTrusted(at: start) == isTrusted)
        }
    }

    @Test func setAsideMovesOldFilesToSubdirectory() throws {
        try NextStartTests.withDisk { disk, path in
            let old = try NextStartTests.open(disk, from: 40)
            disk.close(try disk.create("stream-7-1-0.seg"))
            let fileNames = try disk.list().filter { $0 != "lock" }
            // Only root may move a volume's lost+found directory, so it must stay in place.
            try FileManager.default.createDirectory(atPath: path + "/lost+found", withIntermediateDirectories: false)
            var nextStart = NextStart()
            #expect(try nextStart.scheduleSetAside(on: disk) == "set-aside-1")
            nextStart = try NextStart(on: disk)
            try nextStart.setAside(on: disk)
            #expect(try disk.list() == ["lock", "lost+found", "next-start", "set-aside-1"])
            #expect(try FileManager.default.contentsOfDirectory(atPath: path + "/set-aside-1").sorted() == fileNames)
            // Peers know the node's last incarnation, so the empty directory must continue after it.
            #expect(nextStart.minimumIncarnation == Incarnation(old.incarnation.rawValue + 1))
            let new = try NextStartTests.open(disk)
            #expect(new.isFresh && new.directoryID != old.directoryID)
            #expect(try nextStart.scheduleSetAside(on: disk) == "set-aside-2")
        }
    }

    @Test func interruptedSetAsideIsDetected() throws {
        let path = FileManager.default.temporaryDirectory.appending(path: "next-start-\(UUID())").path()
        defer { try? FileManager.default.removeItem(atPath: path) }
        var nextStart = NextStart()
        let name = try nextStart.scheduleSetAside(on: FileDisk(path: path))
        #expect(try NextStart.interruptedSetAside(on: ReadOnlyDisk(path: path)) == nil)
        try FileManager.default.createDirectory(atPath: "\(path)/\(name)", withIntermediateDirectories: false)
        #expect(try NextStart.interruptedSetAside(on: ReadOnlyDisk(path: path)) == name)
    }

    @Test func setAsideFailsWithoutSpaceForSecondCopy() throws {
        try NextStartTests.withDisk { disk, path in
            _ = try NextStartTests.open(disk)
            let before = try disk.list()
            var nextStart = NextStart()
            _ = try nextStart.scheduleSetAside(on: disk)
            // Make a used segment larger than the free space of any test machine. Unused segments are not counted.
            let segments = try FileManager.default.contentsOfDirectory(atPath: path).filter { $0.hasPrefix("segment-") }
            for (name, byte) in zip(segments.sorted(), [1, 0] as [UInt8]) {
                let file = try #require(FileHandle(forWritingAtPath: "\(path)/\(name)"))
                try file.truncate(atOffset: 8 << 40)
                try file.seek(toOffset: 9_000)
                try file.write(contentsOf: [byte])
                try file.close()
            }
            let failure = #expect(throws: LogStoreFailure.self) { try nextStart.setAside(on: disk) }
            guard case .noSpaceToSetAside(needed: 8 << 40, let free) = failure else {
                Issue.record("\(String(describing: failure))")
                return
            }
            #expect(free > 0)
            #expect(try disk.list() == (before + ["next-start"]).sorted())
        }
    }

    @Test func incarnationIsNeverReused() throws {
        try NextStartTests.withDisk { disk, _ in
            let starts = try [50, 3, 60, 60].map { try NextStartTests.open(disk, from: $0).incarnation.rawValue }
            #expect(starts == [50, 51, 60, 61])
        }
    }
}
