import Foundation
import LogStore
import Primitives
import Testing

/// What a process leaves to the next start on its directory.
@Suite struct NextStartTests {
    private static func withDisk(_ body: (FileDisk, String) throws -> Void) throws {
        let path = FileManager.default.temporaryDirectory.appending(path: "next-start-\(UUID())").path()
        defer { try? FileManager.default.removeItem(atPath: path) }
        try body(try FileDisk(path: path), path)
    }

    private static func open(_ disk: FileDisk, from incarnation: UInt32 = 1) throws -> RecoveredStore {
        var randomness = SystemRandomNumberGenerator()
        let (log, store) = try NodeLog.open(
            disk: disk, configuration: LogConfiguration(segmentSize: 1 << 16, firstSegmentSize: 1 << 16),
            firstIncarnation: Incarnation(incarnation), randomness: &randomness)
        log.close()
        return store
    }

    @Test func itIsReadAsItWasWrittenAndGoesWhenItIsNothing() throws {
        try NextStartTests.withDisk { disk, path in
            #expect(try NextStart(on: disk) == NextStart())
            var order = NextStart()
            order.leastIncarnation = Incarnation(1_700_000_000)
            order.acceptsOlderCopy = true
            try order.write(to: disk)
            #expect(try NextStart(on: disk) == order)
            try NextStart().write(to: disk)
            #expect(try FileManager.default.contentsOfDirectory(atPath: path) == ["lock"])
        }
    }

    @Test func whatADirectoryHeldIsKeptAside() throws {
        try NextStartTests.withDisk { disk, path in
            let old = try NextStartTests.open(disk, from: 40)
            disk.close(try disk.create("stream-7-1-0.seg"))
            let held = try disk.list().filter { $0 != "lock" }
            // A volume's own directory, which nobody but root may move, and what an operator has put there.
            try FileManager.default.createDirectory(atPath: path + "/lost+found", withIntermediateDirectories: false)
            var order = NextStart()
            #expect(try order.scheduleSetAside(on: disk) == "set-aside-1")
            order = try NextStart(on: disk)
            try order.setAside(on: disk)
            #expect(try disk.list() == ["lock", "lost+found", "next-start", "set-aside-1"])
            #expect(try FileManager.default.contentsOfDirectory(atPath: path + "/set-aside-1").sorted() == held)
            // The others know the node by a number that the empty directory goes on from.
            #expect(order.leastIncarnation == Incarnation(old.incarnation.rawValue + 1))
            let new = try NextStartTests.open(disk)
            #expect(new.isFresh && new.storeID != old.storeID)
            #expect(try order.scheduleSetAside(on: disk) == "set-aside-2")
        }
    }

    @Test func itShowsWhetherSettingAsideHasBegun() throws {
        let path = FileManager.default.temporaryDirectory.appending(path: "next-start-\(UUID())").path()
        defer { try? FileManager.default.removeItem(atPath: path) }
        var order = NextStart()
        let name = try order.scheduleSetAside(on: FileDisk(path: path))
        #expect(try NextStart.interruptedSetAside(on: ReadOnlyDisk(path: path)) == nil)
        try FileManager.default.createDirectory(atPath: "\(path)/\(name)", withIntermediateDirectories: false)
        #expect(try NextStart.interruptedSetAside(on: ReadOnlyDisk(path: path)) == name)
    }

    @Test func whatHasNoRoomTwiceIsLeftWhereItIs() throws {
        try NextStartTests.withDisk { disk, path in
            _ = try NextStartTests.open(disk)
            let before = try disk.list()
            var order = NextStart()
            _ = try order.scheduleSetAside(on: disk)
            // A segment with a frame, of more bytes than any disk here has free; a spare one counts for nothing.
            let segments = try FileManager.default.contentsOfDirectory(atPath: path).filter { $0.hasPrefix("segment-") }
            for (name, byte) in zip(segments.sorted(), [1, 0] as [UInt8]) {
                let file = try #require(FileHandle(forWritingAtPath: "\(path)/\(name)"))
                try file.truncate(atOffset: 8 << 40)
                try file.seek(toOffset: 9_000)
                try file.write(contentsOf: [byte])
                try file.close()
            }
            let failure = #expect(throws: LogStoreFailure.self) { try order.setAside(on: disk) }
            guard case .noSpaceToSetAside(needed: 8 << 40, let free) = failure else {
                Issue.record("\(String(describing: failure))")
                return
            }
            #expect(free > 0)
            #expect(try disk.list() == (before + ["next-start"]).sorted())
        }
    }

    @Test func noNumberOfAStartIsUsedTwice() throws {
        try NextStartTests.withDisk { disk, _ in
            let starts = try [50, 3, 60, 60].map { try NextStartTests.open(disk, from: $0).incarnation.rawValue }
            #expect(starts == [50, 51, 60, 61])
        }
    }
}
