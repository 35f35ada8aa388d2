import Primitives
import StreamLog
import Testing

/// Applies entries to a `StreamState`, and collects the complete chunks.
struct Replica {
    var state = StreamState(role: .stream)
    var chunks: [StreamChunk] = []
    private var index: UInt64 = 0

    mutating func publish(_ bodies: [[UInt8]]) {
        index += 1
        let entry = Array(bodies.joined()).withUnsafeBytes {
            Entry(
                kind: .commands, group: GroupID(1), index: LogIndex(index), term: Term(1),
                timestamp: WallTime(milliseconds: index), headers: UnsafeRawBufferPointer(start: nil, count: 0),
                bodies: $0)
        }
        state.begin(time: entry.header.timestamp, term: entry.term)
        var start = 0
        for body in bodies {
            _ = state.publish(count: 1, length: body.count, at: start, of: entry)
            start += body.count
        }
        for var append in state.appended {
            append.chunk.data = append.data(in: entry.bodies) ?? Bytes()
            chunks.append(append.chunk)
        }
    }

    mutating func apply(_ command: StreamCommand, from session: UInt64 = 1) {
        let isAccepted = state.apply(command, from: member(session).session)
        #expect(isAccepted)
    }
}

extension Bytes {
    fileprivate func decoded<Value>(_ decode: (inout ByteReader) throws -> Value) throws -> Value {
        try toArray().withUnsafeBytes {
            var reader = ByteReader($0)
            return try decode(&reader)
        }
    }
}

private func member(_ session: UInt64) -> StreamMember {
    StreamMember(
        session: StreamSessionID(node: NodeID(1), loop: 0, incarnation: Incarnation(1), number: session), consumer: 7)
}

/// A batch whose messages consist of one byte, their publishing ID.
private func batch(_ ids: ClosedRange<UInt8>, reference: String = "") -> [UInt8] {
    var batch = StreamBatch(reference: Bytes(reference))
    for id in ids { [0, 0, 0, 1, id].withUnsafeBytes { batch.append($0, id: UInt64(id), records: 1) } }
    var body = [UInt8](repeating: 0, count: batch.encodedLength)
    body.withUnsafeMutableBytes { batch.encode(into: $0) }
    return body
}

private func encoded(_ state: StreamState) -> Bytes {
    var writer = ByteWriter()
    state.encode(into: &writer)
    return writer.take()
}

func restored(_ state: StreamState) throws -> StreamState {
    try encoded(state).withUnsafeBytes {
        var reader = ByteReader($0)
        return try StreamState(decoding: &reader)
    }
}

@Suite struct StreamStateTests {
    @Test(arguments: [UInt32(5), 6]) func fullOffsetTableEvictsObsoleteOffsetsFirst(version: UInt32) {
        var state = StreamState(role: .stream, initialOffset: 100)
        state.begin(time: .zero, term: Term(1), version: version)
        _ = state.apply(.storeOffset(name: "nightly", offset: 99), from: nil)
        for number in 0..<65_536 { _ = state.apply(.storeOffset(name: "\(number)", offset: 7), from: nil) }
        #expect(state.storedOffsets[Bytes("nightly")] == (version == 6 ? 99 : nil))
        #expect(state.storedOffsets.evictedCount == (version == 6 ? 0 : 16_384))
    }

    @Test func abandonedRangesAreClampedToRetainedOffsets() throws {
        var replica = Replica()
        replica.publish(Array(repeating: [1, 2, 3], count: 20))
        for command in [StreamCommand.giveUp(2..<6), .giveUp(18..<90), .trim(before: 4)] {
            var writer = ByteWriter()
            command.encode(into: &writer)
            replica.apply(try writer.take().decoded { try StreamCommand(decoding: &$0) })
        }
        var writer = ByteWriter()
        replica.state.encode(into: &writer)
        let restored = try writer.take().decoded { try StreamState(decoding: &$0) }
        #expect(restored.givenUp.ranges == [4..<6, 18..<20] && restored.role == .stream)
    }

    @Test func aRestoreKeepsOffsetsAndStopsAtAPublishedMessage() {
        func restored(_ offset: UInt64, time: UInt64) -> [UInt8] {
            var chunk = StreamChunk(envelopes: Bytes([1, 2]), lengths: [2])
            (chunk.firstOffset, chunk.time) = (offset, WallTime(milliseconds: time))
            return RestoredChunk.body(of: chunk).toArray()
        }
        var replica = Replica()
        replica.apply(.restore(offset: 50))
        replica.publish([restored(50, time: 0), restored(50, time: 0), restored(51, time: 99), [3, 4, 5]])
        replica.publish([restored(53, time: 0)])
        #expect(replica.chunks.map(\.firstOffset) == [50, 51, 52])
        #expect(replica.chunks.map(\.time.milliseconds) == [0, 1, 1])
        #expect(replica.chunks.map { $0.data.toArray() } == [[1, 2], [1, 2], [3, 4, 5]])
        let accepted = [52, 53].map { replica.state.apply(.restore(offset: $0), from: nil) }
        #expect(accepted == [true, false])
    }

    @Test func theChecksumIsThatOfZlibAtEveryLength() {
        #expect(CRC32.checksum(Bytes("123456789")) == 0xCBF4_3926)
        var random = SeededRandom(seed: 1)
        var (bytes, crc) = ([UInt8](), UInt32.max)
        for _ in 0..<700 {
            bytes.append(UInt8(truncatingIfNeeded: random.next()))
            crc ^= UInt32(bytes[bytes.count - 1])
            for _ in 0..<8 { crc = crc >> 1 ^ (crc & 1 == 0 ? 0 : 0xEDB8_8320) }
            #expect(CRC32.checksum(Bytes(bytes)) == ~crc)
        }
    }

    @Test func theEnvelopesOfAnEntryShareAChunkAndEachBatchHasItsOwn() {
        var replica = Replica()
        replica.publish([[1, 2], [3], batch(1...3), [4]])
        #expect(replica.chunks.map(\.firstOffset) == [0, 2, 5])
        #expect(replica.chunks.map(\.format) == [.envelopes, .amqp10, .envelopes])
        #expect(replica.chunks[0].lengths == [2, 1] && replica.chunks[0].data == Bytes([1, 2, 3]))
        #expect(replica.state.status == StreamStatus(firstOffset: 0, nextOffset: 6, lastChunkOffset: 5))
    }

    @Test func publisherReferenceDeduplicatesOnlyItsOwnIDs() throws {
        var replica = Replica()
        replica.publish([batch(0...2, reference: "a"), batch(1...2, reference: "a")])
        replica.state = try restored(replica.state)
        replica.publish([batch(1...4, reference: "a"), batch(1...1, reference: "b"), batch(1...1)])
        #expect(replica.chunks.map(\.recordCount) == [3, 2, 1, 1])
        #expect(replica.chunks[1].data == Bytes([0, 0, 0, 1, 3, 0, 0, 0, 1, 4]))
        #expect(replica.chunks.allSatisfy { $0.checksum == CRC32.checksum($0.data) })
        #expect(replica.state.sequences.all.map(\.value) == [4, 1])
    }

    @Test func aCompressedBatchGivesTheSameChunksAsAPlainOne() {
        func body(_ ids: ClosedRange<UInt8>, isCompressed: Bool) -> [UInt8] {
            var batch = StreamBatch(reference: Bytes("a"))
            for id in ids {
                ([0, 0, 1, 0] + [UInt8](repeating: id, count: 256)).withUnsafeBytes {
                    batch.append($0, id: UInt64(id), records: 1)
                }
            }
            if isCompressed { batch.compress() }
            var body = [UInt8](repeating: 0, count: batch.encodedLength)
            body.withUnsafeMutableBytes { batch.encode(into: $0) }
            return body
        }
        #expect(body(1...20, isCompressed: true).count < body(1...20, isCompressed: false).count / 4)
        var (plain, compressed) = (Replica(), Replica())
        plain.publish([1...20, 5...10, 15...40].map { body($0, isCompressed: false) })
        compressed.publish([1...20, 5...10, 15...40].map { body($0, isCompressed: true) })
        #expect(compressed.chunks == plain.chunks && plain.chunks.map(\.recordCount) == [20, 20])
    }

    @Test func aSubBatchIsNeverSplit() {
        let data = Bytes([0, 0, 0, 1, 9] + [0x80, 0, 3, 0, 0, 0, 1, 0, 0, 0, 1, 9] + [0, 0, 0, 1, 9])
        let chunk = StreamChunk(entries: data, entryCount: 3, recordCount: 5, checksum: 0)
        #expect((0..<5).map { chunk.dropping(before: $0).firstOffset } == [0, 1, 1, 1, 4])
    }

    @Test func trimmingNeverGoesBackOrBeyondTheEnd() {
        var replica = Replica()
        replica.publish([batch(1...5)])
        for (offset, first) in [(3, 3), (1, 3), (99, 5)] as [(UInt64, UInt64)] {
            replica.apply(.trim(before: offset))
            #expect(replica.state.firstOffset == first && replica.state.status.lastChunkOffset == first)
        }
    }

    @Test func fullPublisherTableEvictsSameNamesAfterSnapshot() throws {
        var replica = Replica()
        for name in 0..<4_096 { replica.publish([batch(1...1, reference: "\(name)")]) }
        replica.publish([batch(2...2, reference: "0")])
        var other = replica
        other.state = try restored(replica.state)
        replica.publish([batch(1...1, reference: "new")])
        other.publish([batch(1...1, reference: "new")])
        #expect(encoded(replica.state) == encoded(other.state))
        #expect(replica.state.sequences[Bytes("0")] == 2 && replica.state.sequences[Bytes("1")] == nil)
    }

    @Test func theOldestMemberOfAGroupIsActive() {
        var replica = Replica()
        for session in 1...3 as ClosedRange<UInt64> {
            replica.apply(.join(group: "g", consumer: 7, partition: nil), from: session)
        }
        #expect(replica.state.groups.status(of: "g")?.active == member(1))
        replica.state.endSession(member(1).session)
        #expect(replica.state.groups.status(of: "g")?.active == member(2))
        replica.apply(.leave(group: "g", consumer: 7), from: 2)
        replica.apply(.leave(group: "g", consumer: 7), from: 3)
        #expect(replica.state.groups.status(of: "g") == nil && replica.state.groups.memberCount == 0)
    }

    @Test func aPartitionIsHandedOverOnlyAfterItsRelease() throws {
        var replica = Replica()
        replica.apply(.join(group: "g", consumer: 7, partition: 1), from: 1)
        replica.apply(.join(group: "g", consumer: 7, partition: 1), from: 2)
        replica.apply(.release(group: "g", consumer: 7), from: 2)
        replica.state = try restored(replica.state)
        let before = replica.state.groups.status(of: "g")
        #expect(before?.version == 2 && before?.active == member(1) && before?.isHandingOver == true)
        replica.apply(.release(group: "g", consumer: 7), from: 1)
        let after = replica.state.groups.status(of: "g")
        #expect(after?.version == 3 && after?.active == member(2) && after?.isHandingOver == false)
    }
}
