import Foundation
import LogStore
import Primitives
import Testing

@Suite struct SharedSegmentTests {
    private static let link = "stream-7-1-0-1.shared"

    /// Runs `body` with a log whose first segment is sealed, and that has no segment ready.
    private static func withLog(
        liveRecords: UInt64 = 0, _ body: (inout NodeLog<FileDisk>, FileDisk) throws -> Void
    ) throws {
        let path = FileManager.default.temporaryDirectory.appending(path: "shared-segment-\(UUID())").path()
        defer { try? FileManager.default.removeItem(atPath: path) }
        let disk = try FileDisk(path: path)
        var randomness = SystemRandomNumberGenerator()
        let configuration = LogConfiguration(segmentSize: 1 << 14, firstSegmentSize: 1 << 14, readySegments: 1)
        var (log, _) = try NodeLog.open(
            disk: disk, configuration: configuration, firstIncarnation: Incarnation(1), randomness: &randomness)
        defer { log.close() }
        try log.prepareSegments()
        for term in UInt64(1)...100 where log.activeSegment == 1 {
            let group = GroupID(term <= liveRecords ? 7 + term : 7)
            log.stage([.hardState(group: group, term: Term(term), vote: nil)], ticket: term)
            while let write = try log.prepareFrame() {
                try disk.write(write.file, at: write.offset, write.parts)
                _ = log.frameDurable(write)
            }
        }
        try body(&log, disk)
    }

    @Test(arguments: [false, true]) func aFileThatAStreamHasLinkedIsNotRecycled(isLinkedLate: Bool) throws {
        try Self.withLog { log, disk in
            let name = LogSegmentName.name(of: 1)
            let before = FileManager.default.contents(atPath: "\(disk.path)/\(name)")
            if !isLinkedLate { try disk.link(name, as: Self.link) }
            for _ in 0..<10 { _ = try log.reclaimStep { $0.map { _ in false } } }
            let retired = log.takeRetiredSegments()
            if isLinkedLate { try disk.link(name, as: Self.link) }
            try log.prepareSegments()
            let after = FileManager.default.contents(atPath: "\(disk.path)/\(Self.link)")
            let counts = try [Self.link, LogSegmentName.name(of: 3)].map { try disk.linkCount(of: $0) }
            #expect(retired == [1] && counts == [1, 1])
            #expect(before != nil && after == before)
        }
    }

    @Test func diskAlarmDoesNotReclaimSegmentLinkedByStream() throws {
        try Self.withLog(liveRecords: 3) { log, disk in
            try disk.link(LogSegmentName.name(of: 1), as: Self.link)
            log.hasDiskAlarm = true
            let startsWhileLinked = log.nextReclaimJob() != nil
            try disk.remove(Self.link)
            let startsAfterwards = log.nextReclaimJob() != nil
            #expect(!startsWhileLinked && startsAfterwards)
        }
    }

    @Test(arguments: [false, true]) func zeroFillIsSkippedOnlyAfterLinkedSegment(isLinked: Bool) throws {
        try Self.withLog { log, disk in
            let probe = try disk.create("probe")
            defer { disk.close(probe) }
            let canAllocate = try disk.reserve(probe, count: 4_096)
            if isLinked { try disk.link(LogSegmentName.name(of: 1), as: Self.link) }
            let begun = log.beginPreparation()
            var preparation = try #require(begun)
            let isComplete = try preparation.step(512) != nil
            _ = preparation.abandon(after: .cancelled)
            #expect(isComplete == (isLinked && canAllocate))
        }
    }
}
