import LogStore
import Primitives
import Testing

@Suite struct FrameSizerTests {
    @Test(arguments: [1, 5, 20, 50] as [UInt64])
    func stagedBacklogSharesOneSyncAndIsRecovered(milliseconds: UInt64) throws {
        let configuration = LogConfiguration(segmentSize: 64 << 20, firstSegmentSize: 20 << 10)
        var log = try LogFixture(configuration: configuration)
        for ticket: UInt64 in 1...4 { log.log.stage([.entry(entry(ticket, size: 600_000))], ticket: ticket) }
        var frames: [[UInt64]] = []
        while let write = try log.log.prepareFrame() {
            try log.disk.write(write.file, at: write.offset, write.parts)
            try log.disk.sync(write.file)
            let completions = log.log.frameDurable(write, after: .milliseconds(milliseconds))
            frames.append(completions.map(\.ticket))
        }
        #expect(frames == [[1], [2, 3, 4]])
        #expect(try LogFixture(disk: log.disk).store.group(7)?.entries.count == 4)
    }

    @Test func framesStaySmallOnAFullDisk() throws {
        var log = try LogFixture(configuration: LogConfiguration(segmentSize: 64 << 20, firstSegmentSize: 20 << 10))
        log.log.isShortOfSpace = true
        for ticket: UInt64 in 1...3 { log.log.stage([.entry(entry(ticket, size: 600_000))], ticket: ticket) }
        var frames: [[UInt64]] = []
        while let write = try log.log.prepareFrame() {
            frames.append(log.log.frameDurable(write, after: .milliseconds(1)).map(\.ticket))
        }
        #expect(frames == [[1], [2], [3]])
    }

    @Test(arguments: [1, 24] as [UInt64])
    func slowDiskDelaysVoteFrameAndNextFrameForBatching(milliseconds: UInt64) throws {
        var log = try LogFixture(configuration: LogFixture.small)
        var waits: [Bool] = []
        for ticket: UInt64 in 1...8 {
            let vote = LogRecord.hardState(group: GroupID(1), term: Term(2), vote: NodeID(1))
            log.log.stage([ticket == 6 ? vote : .entry(entry(ticket, size: 10))], ticket: ticket)
            waits.append(log.log.electionBatchingDelay() > .zero)
            while let write = try log.log.prepareFrame() {
                _ = log.log.frameDurable(write, after: .milliseconds(milliseconds))
            }
        }
        #expect(waits == (1...8).map { milliseconds > 1 && ($0 == 6 || $0 == 7) })
    }

    @Test func frameSizeLimitAdaptsToSyncTimeWithinBounds() {
        var sizer = FrameSizer(LogConfiguration())
        let frames: [(mebibytes: Int, milliseconds: UInt64)] = [(1, 50), (0, 50), (5, 50), (16, 500), (1, 900)]
        let limits = frames.map { frame in
            sizer.synced(bytes: frame.mebibytes << 20, in: .milliseconds(frame.milliseconds))
            return sizer.limit >> 20
        }
        #expect(limits == [5, 5, 16, 8, 1])
    }
}
