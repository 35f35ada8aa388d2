import LogStore
import Primitives
import Testing

/// Which files of retired segments are kept as spares for recycling.
@Suite struct SpareTests {
    /// A segment is larger than the region that recycling zeroes.
    private let configuration = LogConfiguration(segmentSize: 128 << 10, firstSegmentSize: 128 << 10, readySegments: 1)
    private let page = (96 << 10)..<(100 << 10)

    /// A log whose first segment is sealed and has no live entry.
    private func drained() throws -> HostedLog<RefusingDisk> {
        var hosted = try HostedLog(disk: RefusingDisk(MemoryDisk()), configuration: configuration)
        try hosted.write { $0.create() + $0.vote(1, for: 2) }
        var last: UInt64 = 0
        while hosted.log.activeSegment == 1 {
            try hosted.log.prepareSegments()
            try hosted.write { $0.append(1, size: 900) }
            last += 1
        }
        try hosted.write { $0.snapshot(1, at: last, bytes: [1], chunk: 1) { _ in false } }
        hosted.log.isShortOfSpace = true
        return hosted
    }

    private func keepsFirstFile(_ hosted: inout HostedLog<RefusingDisk>) throws -> Bool {
        #expect(try hosted.reclaim() == [1])
        return try hosted.disk.list().contains(firstSegment)
    }

    /// The unreadable page has not been noticed yet when its segment is retired.
    @Test func fileWithUnreadablePageIsNotRecycled() throws {
        var hosted = try drained()
        hosted.disk.refuse(firstSegment, page)
        #expect(try !keepsFirstFile(&hosted))
        var starts = 0
        while starts < 2 {
            try hosted.log.prepareSegments()
            try hosted.write { $0.append(1, size: 900) }
            let last = try #require(hosted.host.locations.values.max { $0.index < $1.index })
            guard (page.lowerBound - 3_072..<page.lowerBound - 1_536).contains(Int(last.offset + last.length)) else {
                continue
            }
            starts += 1
            #expect(try HostedLog(disk: hosted.disk.clone(), configuration: configuration).store.mayVote)
        }
    }

    @Test(arguments: [false, true])
    func fileWithDamageFoundByScrubIsNotRecycled(isDamaged: Bool) throws {
        var hosted = try drained()
        var bytes = hosted.disk.memory.contents(firstSegment)
        if isDamaged { for index in page { bytes[index] ^= 1 } }
        hosted.disk.memory.replace(firstSegment, with: bytes)
        while let job = hosted.log.nextScrub() { _ = hosted.log.scrubbed(job.run(on: hosted.disk)) }
        #expect(try keepsFirstFile(&hosted) == !isDamaged)
    }

    @Test(arguments: [false, true])
    func diskAlarmDeletesSpareOnlyIfSegmentIsPrepared(isReady: Bool) throws {
        var hosted = try drained()
        if isReady { try hosted.log.prepareSegments() }
        #expect(try keepsFirstFile(&hosted))
        hosted.log.hasDiskAlarm = true
        try hosted.reclaim()
        #expect(try hosted.disk.list().contains(firstSegment) == !isReady)
        #expect(try HostedLog(disk: hosted.disk.clone(), configuration: configuration).store.mayVote)
    }

    @Test func transientReadErrorDoesNotPreventRecycling() throws {
        var untouched = try drained()
        let before = untouched.disk.reads
        #expect(try keepsFirstFile(&untouched))
        var hosted = try drained()
        hosted.disk.refuse(after: untouched.disk.reads - before - 1, failures: 2)
        #expect(try keepsFirstFile(&hosted))
    }
}
