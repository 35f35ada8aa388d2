import Primitives
import StreamLog
import Testing

private func copiedChunkBytes(_ offset: UInt64, time: UInt64 = 0) -> [UInt8] {
    var chunk = StreamChunk(envelopes: Bytes([UInt8(offset)]), lengths: [1])
    (chunk.firstOffset, chunk.time) = (offset, WallTime(milliseconds: time))
    return RestoredChunk.body(of: chunk, from: .copy).toArray()
}

private func gap(_ offsets: Range<UInt64>) -> [UInt8] {
    RestoredChunk.body(of: StreamChunk(gap: offsets, time: .zero), from: .copy).toArray()
}

@Suite struct StreamCopyTests {
    private var replica = Replica()
    private let reserve = StreamCopy.reserve

    init() { replica.apply(.copy(.begin(isOpen: true))) }

    /// The offset and the byte of each message. The chunks must be consecutive, and their times must not decrease.
    private var messages: [[UInt64]] {
        let pairs = zip(replica.chunks, replica.chunks.dropFirst())
        #expect(pairs.allSatisfy { $0.endOffset == $1.firstOffset && $0.time <= $1.time })
        var found: [[UInt64]] = []
        for chunk in replica.chunks { chunk.forEachEnvelope { found.append([$0] + $1.toArray().map { UInt64($0) }) } }
        return found
    }

    @Test mutating func offsetsAreKeptAndRepeatsAreIgnored() throws {
        replica.publish([gap(0..<5), copiedChunkBytes(5, time: 1), gap(6..<7)])
        replica.state = try restored(replica.state)
        replica.publish([gap(0..<5), copiedChunkBytes(5), gap(6..<9), copiedChunkBytes(9), copiedChunkBytes(11)])
        #expect(messages == [[5, 5], [9, 9]] && replica.state.firstOffset == 5)
        let reached = [10, 11].map { replica.state.apply(.copy(.check(offset: $0)), from: nil) }
        #expect(reached == [true, false])
    }

    @Test mutating func clientMessageGetsOffsetBeyondSourceRange() throws {
        replica.publish([copiedChunkBytes(0), [77], copiedChunkBytes(1)])
        replica.state = try restored(replica.state)
        replica.publish([copiedChunkBytes(1), gap(2..<4), copiedChunkBytes(4), [78]])
        #expect(messages == [[0, 0], [reserve + 1, 77], [reserve + 2, 1], [reserve + 3, 4], [reserve + 4, 78]])
        #expect(replica.state.messageCount == 5)
    }

    @Test mutating func aClientsMessageIsNotAddedToAFullChunk() {
        let count = Int(UInt16.max)
        let full = StreamChunk(
            envelopes: Bytes([UInt8](repeating: 1, count: count)), lengths: [UInt32](repeating: 1, count: count))
        replica.publish([[77]])
        replica.publish([RestoredChunk.body(of: full, from: .copy).toArray(), [78]])
        #expect(replica.chunks.map(\.entryCount) == [1, count, 1])
    }

    @Test mutating func wideGapsLeaveRoomForSumsOfMessageCounts() {
        let width: UInt64 = 1 << 61
        replica.publish([copiedChunkBytes(0), gap(1..<width), gap(width..<2 * width), gap(2 * width..<3 * width)])
        #expect(replica.state.nextOffset == 3 * width && replica.state.messageCount <= 1 << 40)
    }

    @Test mutating func aStreamWithoutCopiedMessagesStartsFarAhead() {
        replica.publish([[77]])
        #expect(messages == [[reserve, 77]] && replica.state.firstOffset == reserve)
    }

    @Test mutating func aClosedCopyIsContinuedWithoutAGap() {
        replica.publish([copiedChunkBytes(0)])
        replica.apply(.copy(.begin(isOpen: false)))
        replica.publish([[77]])
        replica.apply(.copy(.begin(isOpen: true)))
        replica.apply(.copy(.storeOffset(name: "late", offset: 1)))
        replica.publish([copiedChunkBytes(1)])
        #expect(messages == [[0, 0], [1, 77], [2, 1]] && replica.state.storedOffsets.count == 0)
    }

    @Test func nonEmptyStreamRejectsCopy() {
        var usedReplica = Replica()
        usedReplica.publish([[77]])
        usedReplica.apply(.copy(.begin(isOpen: true)))
        usedReplica.publish([copiedChunkBytes(0), copiedChunkBytes(1)])
        let isAccepted = usedReplica.state.apply(.copy(.check(offset: 0)), from: nil)
        #expect(!isAccepted && usedReplica.state.nextOffset == 1)
    }

    @Test mutating func copyDoesNotOverwriteOffsetStoredByClient() throws {
        for name in ["moved", "rewound"] { replica.apply(.copy(.storeOffset(name: name, offset: 8))) }
        replica.apply(.storeOffset(name: "moved", offset: 2))
        replica.state = try restored(replica.state)
        for name in ["moved", "rewound"] { replica.apply(.copy(.storeOffset(name: name, offset: 5))) }
        #expect(replica.state.storedOffsets.all.map(\.value) == [2, 5])
    }

    @Test(arguments: [false, true]) mutating func aSequenceNeverCoversAMissingMessage(isRead: Bool) {
        replica.publish([copiedChunkBytes(0)])
        replica.apply(.copy(.raiseSequence(reference: "p", id: 1, at: 1)))
        replica.apply(.copy(.raiseSequence(reference: "p", id: 2, at: 2)))
        if isRead { replica.apply(.copy(.freezeSequences)) } else { replica.publish([[77]]) }
        replica.apply(.copy(.raiseSequence(reference: "p", id: 3, at: 1)))
        #expect(replica.state.sequences.all.map(\.value) == [1])
    }

    @Test func restoreKeepsOffsetsAfterGap() throws {
        var (restoring, last) = (Replica(), StreamChunk(envelopes: Bytes([1]), lengths: [1]))
        last.firstOffset = reserve
        let part = StreamBackupPart([StreamChunk(gap: 3..<reserve, time: .zero), last], orAt: 3)
        restoring.apply(.restore(offset: 3))
        restoring.publish(
            try StreamBackupPart(decoding: part.encoded).chunks.map { RestoredChunk.body(of: $0).toArray() })
        restoring.apply(.restore(offset: reserve + 1))
        #expect(try restored(restoring.state).messageCount == 1 && restoring.chunks.last?.firstOffset == reserve)
    }
}
