import PeerLink
import Primitives
import Testing

/// Feeds `bytes` to `reader` in pieces of `step` bytes and returns the frames that come out.
func read(_ bytes: [UInt8], step: Int, with reader: inout PeerFrameReader) throws(PeerFrameFailure) -> [PeerFrame] {
    var frames: [PeerFrame] = []
    var start = 0
    while start < bytes.count {
        let piece = Bytes(Array(bytes[start..<min(start + step, bytes.count)]))
        start += step
        try piece.withUnsafeBytes { buffer throws(PeerFrameFailure) in
            var offset = 0
            while let frame = try reader.next(buffer, at: &offset) { frames.append(frame) }
        }
    }
    return frames
}

func encode(_ frames: [PeerFrame]) -> [UInt8] {
    var writer = ByteWriter()
    for frame in frames { frame.encode(into: &writer) }
    return writer.take().toArray()
}

/// Returns the bytes in hexadecimal, for comparison with the output of older releases.
func hexString(_ bytes: Bytes) -> String {
    bytes.toArray().map { String($0 >> 4, radix: 16) + String($0 & 15, radix: 16) }.joined()
}

@Suite struct FrameTests {
    static let frames = [
        PeerFrame(kind: .message, payload: Bytes("first")),
        PeerFrame(kind: .message, payload: Bytes()),
        PeerFrame(kind: .message, isContinued: true, payload: Bytes([UInt8](repeating: 7, count: 300))),
        PeerFrame(kind: .farewell, payload: Bytes([1])),
    ]

    @Test(arguments: 1...40)
    func framesSurviveAnyStreamSplit(step: Int) throws {
        var reader = PeerFrameReader(limit: 1_000)
        let result = try read(encode(FrameTests.frames), step: step, with: &reader)
        #expect(result.map(\.kind) == FrameTests.frames.map(\.kind))
        #expect(result.map(\.payload) == FrameTests.frames.map(\.payload))
        #expect(result.map(\.isContinued) == [false, false, true, false])
        let isAtBoundary = reader.isAtBoundary
        #expect(isAtBoundary)
    }

    @Test func everyFlippedBitIsDetected() {
        let bytes = encode([PeerFrame(kind: .message, payload: Bytes("a payload of some bytes"))])
        for index in bytes.indices {
            for bit in 0..<8 {
                var damagedBytes = bytes
                damagedBytes[index] ^= 1 << UInt8(bit)
                var reader = PeerFrameReader(limit: 1_000)
                let frames = try? read(damagedBytes, step: bytes.count, with: &reader)
                // If the flip increased the length, the reader waits for more bytes and returns no frame either.
                #expect((frames ?? []).isEmpty, "byte \(index), bit \(bit)")
            }
        }
    }

    @Test func lengthOverLimitIsRejectedFromHeader() throws {
        let bytes = encode([PeerFrame(kind: .message, payload: Bytes([UInt8](repeating: 1, count: 101)))])
        var reader = PeerFrameReader(limit: 100)
        #expect(throws: PeerFrameFailure.tooLong(length: 101, limit: 100)) {
            _ = try read(Array(bytes[0..<12]), step: 12, with: &reader)
        }
        var huge = bytes
        huge[3] = 0xff
        var other = PeerFrameReader(limit: PeerFrame.maximumPayload)
        #expect(throws: PeerFrameFailure.self) { _ = try read(huge, step: 5, with: &other) }
    }

    @Test func randomBytesNeverCrashOrParseAsFrame() {
        var random = SeededRandom(seed: 11)
        for _ in 0..<2_000 {
            let count = Int(random.next(below: 200))
            var bytes: [UInt8] = []
            for _ in 0..<count { bytes.append(UInt8(truncatingIfNeeded: random.next())) }
            // Half of them have a plausible header.
            if count > 12 && random.oneIn(2) {
                bytes[1...3] = [0, 0, 0]
                bytes[8] = UInt8(random.next(below: 8))
                bytes[9...11] = [0, 0, 0]
            }
            var reader = PeerFrameReader(limit: 4_096)
            let step = Int(random.next(below: 20)) + 1
            let frames = try? read(bytes, step: step, with: &reader)
            #expect((frames ?? []).isEmpty)
        }
    }

    @Test func aWholeMessageIsLimitedToo() throws {
        var assembler = PeerMessageAssembler(limit: 10)
        #expect(try assembler.add(PeerFrame(kind: .message, payload: Bytes("0123456789"))) == Bytes("0123456789"))
        #expect(throws: PeerFrameFailure.messageTooLong(limit: 10)) {
            _ = try assembler.add(PeerFrame(kind: .message, payload: Bytes("0123456789x")))
        }
    }

    @Test func heartbeatRoundTripsIgnoresExtraBytesAndRejectsTruncation() throws {
        let heartbeat = Heartbeat(
            node: NodeID(3), incarnation: Incarnation(9), sequence: 1 << 40, sentAt: Instant(nanoseconds: 77),
            pendingSyncTime: .milliseconds(5), loopStallTime: .seconds(2), digest: .max, frame: 1 << 33,
            wall: WallTime(milliseconds: 1 << 41), failureTimeout: Interval(nanoseconds: 7),
            interval: Interval(nanoseconds: 9))
        let bytes = encoded(heartbeat).toArray()
        func decode(_ bytes: [UInt8]) throws(DecodingFailure) -> Heartbeat {
            try Bytes(bytes).withUnsafeBytes { buffer throws(DecodingFailure) in
                var reader = ByteReader(buffer)
                return try Heartbeat(decoding: &reader)
            }
        }
        #expect(try decode(bytes) == heartbeat)
        #expect(try decode(bytes + [1, 2, 3]) == heartbeat)
        // Release 0.5.0 announces no interval.
        #expect(try decode(Array(bytes.dropLast(4))).interval == .zero)
        for count in 0..<bytes.count where count != bytes.count - 4 {
            #expect(throws: DecodingFailure.truncated) { _ = try decode(Array(bytes[0..<count])) }
        }
        let start = "03000900000000000000000100004d00000000000000404b4c00000000000094357700000000ffffffffffffffff"
        #expect(hexString(Bytes(bytes)) == start + "0000000002000000" + "0000000000020000" + "070000000000000009000000")
    }

    private func encoded(_ heartbeat: Heartbeat) -> Bytes {
        var writer = ByteWriter()
        heartbeat.encode(into: &writer)
        return writer.take()
    }

    @Test func onlyValidPreambleOpensConnection() {
        func parse(_ bytes: [UInt8]) -> PeerConnectionKind? { bytes.withUnsafeBytes { PeerPreamble.parse($0) } }
        #expect(parse(PeerPreamble.bytes(.data)) == .data)
        #expect(parse(PeerPreamble.bytes(.heartbeat)) == .heartbeat)
        #expect(parse(Array("AMQP".utf8) + [0, 0, 9, 1]) == nil)
        #expect(parse(Array(PeerPreamble.bytes(.data).dropLast())) == nil)
        #expect(parse(Array("WARRENP".utf8) + [9]) == nil)
    }
}
