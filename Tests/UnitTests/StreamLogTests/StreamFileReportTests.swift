import Primitives
import StreamLog
import Testing

@Suite struct StreamFileReportTests {
    @Test func reportsDamageUntilItIsRepaired() throws {
        let disk = CrashingDisk()
        let (store, group, limits) = (StreamStore(disk: disk), GroupID(3), SegmentLimits(bytes: 100))
        let chunks = (UInt64(0)..<3).map { offset in
            var chunk = StreamChunk(envelopes: Bytes("a message of some length"), lengths: [24])
            chunk.firstOffset = offset
            return chunk
        }
        func problems() throws -> [String] { try StreamFileReport.all(on: disk, verifying: true).flatMap(\.problems) }
        try store.append(chunks, to: group, limits: limits)
        try store.sync(group)
        #expect(try problems().isEmpty)
        try disk.remove("stream-3-1-0.seg")
        disk.flipByte(of: "stream-3-2-1.seg", at: 50)
        #expect(try problems() == ["stream-3-1-0.seg is missing", "stream-3-2-1.seg is damaged at byte 12"])
        try store.insert(Array(chunks[..<2]), into: group, limits: limits)
        #expect(try problems().isEmpty)
    }
}
