package import Primitives

/// Splits a byte stream into frames, regardless of read boundaries. Each payload is copied once.
package struct PeerFrameReader: ~Copyable, Sendable {
    /// The parsed header of a frame whose payload is still being received.
    private struct Header {
        var length: Int
        var checksum: UInt32
        /// Checksum of the header's own bytes, to be continued over the payload.
        var seed: UInt32
        var kind: PeerFrameKind
        var isContinued: Bool
        var hasMessageLength: Bool

        func frame(_ payload: Bytes) -> PeerFrame {
            PeerFrame(kind: kind, isContinued: isContinued, hasMessageLength: hasMessageLength, payload: payload)
        }
    }

    /// The longest payload accepted; checked before anything is allocated for it.
    package var limit: Int
    /// Bytes of a header that was cut by the end of a read.
    private var partialHeader = ByteWriter()
    private var header: Header?
    /// The part of the current frame's payload that has arrived so far.
    private var payload = ByteWriter()

    package init(limit: Int) { self.limit = limit }

    /// Whether the stream ended between two frames.
    package var isAtBoundary: Bool { header == nil && partialHeader.isEmpty }

    /// Returns the next complete frame in `input` and advances `offset`. Returns nil if more input is needed.
    package mutating func next(
        _ input: UnsafeRawBufferPointer, at offset: inout Int
    ) throws(PeerFrameFailure) -> PeerFrame? {
        if header == nil {
            guard let parsed = try readHeader(input, at: &offset) else { return nil }
            header = parsed
        }
        guard let current = header else { return nil }
        let available = input.count - offset
        if payload.isEmpty && available >= current.length {
            let slice = UnsafeRawBufferPointer(rebasing: input[offset..<offset + current.length])
            offset += current.length
            header = nil
            guard CRC32C.checksum(slice, seed: current.seed) == current.checksum else { throw .checksum }
            return current.frame(Bytes(copying: slice))
        }
        if payload.isEmpty { payload = ByteWriter(capacity: current.length) }
        let copiedCount = min(available, current.length - payload.count)
        payload.write(UnsafeRawBufferPointer(rebasing: input[offset..<offset + copiedCount]))
        offset += copiedCount
        guard payload.count == current.length else { return nil }
        header = nil
        let bytes = payload.take()
        guard CRC32C.checksum(bytes, seed: current.seed) == current.checksum else { throw .checksum }
        return current.frame(bytes)
    }

    private mutating func readHeader(
        _ input: UnsafeRawBufferPointer, at offset: inout Int
    ) throws(PeerFrameFailure) -> Header? {
        let available = input.count - offset
        if partialHeader.isEmpty && available >= PeerFrame.headerSize {
            let slice = UnsafeRawBufferPointer(rebasing: input[offset..<offset + PeerFrame.headerSize])
            offset += PeerFrame.headerSize
            return try PeerFrameReader.parse(slice, limit: limit)
        }
        let copiedCount = min(available, PeerFrame.headerSize - partialHeader.count)
        partialHeader.write(UnsafeRawBufferPointer(rebasing: input[offset..<offset + copiedCount]))
        offset += copiedCount
        guard partialHeader.count == PeerFrame.headerSize else { return nil }
        let bytes = partialHeader.take()
        let limit = limit
        return try bytes.withUnsafeBytes { buffer throws(PeerFrameFailure) in
            try PeerFrameReader.parse(buffer, limit: limit)
        }
    }

    private static func parse(_ bytes: UnsafeRawBufferPointer, limit: Int) throws(PeerFrameFailure) -> Header {
        let length = Int(UInt32(littleEndian: bytes.loadUnaligned(fromByteOffset: 0, as: UInt32.self)))
        guard length <= limit else { throw .tooLong(length: length, limit: limit) }
        guard let kind = PeerFrameKind(rawValue: bytes[8]) else { throw .unknownKind(bytes[8]) }
        guard bytes[9] & 0xfc == 0, bytes[10] == 0, bytes[11] == 0 else { throw .reserved }
        let seed = CRC32C.checksum(UnsafeRawBufferPointer(rebasing: bytes[0..<4]))
        return Header(
            length: length,
            checksum: UInt32(littleEndian: bytes.loadUnaligned(fromByteOffset: 4, as: UInt32.self)),
            seed: CRC32C.checksum(UnsafeRawBufferPointer(rebasing: bytes[8..<12]), seed: seed),
            kind: kind, isContinued: bytes[9] & 1 != 0, hasMessageLength: bytes[9] & 2 != 0)
    }
}

/// Reassembles a message from its chunks.
///
/// The first chunk announces the length. The buffer is allocated at once, and the kernel commits the pages as chunks
/// arrive. Nothing is allocated for a length beyond the limit.
package struct PeerMessageAssembler: ~Copyable, Sendable {
    package let limit: Int
    private var parts = ByteWriter()
    /// The message length that the first chunk announced; nil between messages.
    private var total: Int?

    package init(limit: Int) { self.limit = limit }

    /// Adds a frame and returns the completed message, or nil if more chunks follow.
    package mutating func add(_ frame: consuming PeerFrame) throws(PeerFrameFailure) -> Bytes? {
        if frame.hasMessageLength { frame.payload = try begin(frame) }
        guard let total else {
            guard !frame.isContinued else { throw .chunks }
            guard frame.payload.count <= limit else { throw .messageTooLong(limit: limit) }
            return frame.payload
        }
        guard frame.payload.count <= total - parts.count else { throw .chunks }
        parts.write(frame.payload)
        if frame.isContinued { return nil }
        guard total == parts.count else { throw .chunks }
        self.total = nil
        return parts.take()
    }

    /// Reads the message's length from its first chunk, and returns the rest of the chunk.
    private mutating func begin(_ frame: borrowing PeerFrame) throws(PeerFrameFailure) -> Bytes {
        let payload = frame.payload
        guard parts.isEmpty, total == nil, frame.isContinued, payload.count >= PeerMessageAssembler.messageLengthSize
        else {
            throw .chunks
        }
        let total = payload.withUnsafeBytes { Int(UInt32(littleEndian: $0.loadUnaligned(as: UInt32.self))) }
        guard total <= limit else { throw .messageTooLong(limit: limit) }
        self.total = total
        parts = ByteWriter(capacity: total)
        return payload[PeerMessageAssembler.messageLengthSize..<payload.count]
    }

    package static let messageLengthSize = 4
}
