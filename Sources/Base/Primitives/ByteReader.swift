/// Why bytes could not be decoded. They come from a socket or a disk, so malformed input must never trap.
public enum DecodingFailure: Error, Hashable, Sendable {
    /// Fewer bytes than the value needs.
    case truncated
    /// A length, count or tag outside of what the format allows; the text names the field.
    case invalid(String)
}

/// Reads untrusted bytes in place, little-endian unless a method says otherwise; every read checks the bounds.
///
/// The memory must outlive the reader: use it inside `withUnsafeBytes` only.
public struct ByteReader {
    @usableFromInline let buffer: UnsafeRawBufferPointer
    @usableFromInline var position: Int

    /// Starts at the first byte of `buffer`.
    @inlinable public init(_ buffer: UnsafeRawBufferPointer) {
        self.buffer = buffer
        self.position = 0
    }

    /// Bytes consumed so far.
    @inlinable public var offset: Int { position }
    /// Bytes left.
    @inlinable public var remaining: Int { buffer.count - position }
    /// Whether all bytes have been consumed.
    @inlinable public var isAtEnd: Bool { position == buffer.count }

    /// Reads a little-endian integer. Throws `DecodingFailure.truncated` if too few bytes remain.
    @inlinable public mutating func read<T: FixedWidthInteger & BitwiseCopyable>(
        _ type: T.Type = T.self
    ) throws(DecodingFailure) -> T {
        guard remaining >= MemoryLayout<T>.size else { throw .truncated }
        let value = buffer.loadUnaligned(fromByteOffset: position, as: T.self)
        position += MemoryLayout<T>.size
        return T(littleEndian: value)
    }

    /// Reads a big-endian integer, as AMQP 0-9-1 uses.
    @inlinable public mutating func readBigEndian<T: FixedWidthInteger & BitwiseCopyable>(
        _ type: T.Type = T.self
    ) throws(DecodingFailure) -> T {
        guard remaining >= MemoryLayout<T>.size else { throw .truncated }
        let value = buffer.loadUnaligned(fromByteOffset: position, as: T.self)
        position += MemoryLayout<T>.size
        return T(bigEndian: value)
    }

    /// Reads an unsigned LEB128 integer of at most 64 bits.
    @inlinable public mutating func readVarint() throws(DecodingFailure) -> UInt64 {
        var value: UInt64 = 0
        var shift: UInt64 = 0
        while true {
            let byte = try read(UInt8.self)
            if shift == 63 && byte > 1 { throw .invalid("varint") }
            value |= UInt64(byte & 0x7f) << shift
            if byte < 0x80 { return value }
            shift += 7
            if shift > 63 { throw .invalid("varint") }
        }
    }

    /// Returns the next `count` bytes without copying them.
    @inlinable @inline(__always)
    public mutating func readBytes(_ count: Int) throws(DecodingFailure) -> UnsafeRawBufferPointer {
        guard count >= 0 && remaining >= count else { throw .truncated }
        let slice = UnsafeRawBufferPointer(start: buffer.baseAddress?.advanced(by: position), count: count)
        position &+= count
        return slice
    }

    /// Reads a varint length of at most `limit`, and returns that many bytes without copying them.
    @inlinable public mutating func readLengthPrefixed(
        limit: Int = 1 << 24
    ) throws(DecodingFailure) -> UnsafeRawBufferPointer {
        let count = try readVarint()
        guard count <= UInt64(limit) else { throw .invalid("length") }
        return try readBytes(Int(count))
    }

    /// Reads a varint length of at most `limit`, and that many bytes of UTF-8.
    @inlinable public mutating func readString(limit: Int = 1 << 16) throws(DecodingFailure) -> String {
        String(decoding: try readLengthPrefixed(limit: limit), as: UTF8.self)
    }

    /// Skips `count` bytes.
    @inlinable public mutating func skip(_ count: Int) throws(DecodingFailure) {
        guard count >= 0 && remaining >= count else { throw .truncated }
        position += count
    }
}

extension ByteReader {
    /// Reads a varint length and that many bytes as a slice of `bytes`, which must be the reader's input.
    package mutating func readSlice(of bytes: Bytes, limit: Int = Int(UInt32.max)) throws(DecodingFailure) -> Bytes {
        let length = try readLengthPrefixed(limit: limit).count
        return bytes[offset - length..<offset]
    }
}
