package import Primitives

/// One frame, read in place. It is valid only as long as the buffer that it was read from.
///
///     u32 size of the rest, u16 key with 0x8000 in a response, u16 version, content
package struct StreamFrame {
    /// The bytes before the content.
    package static let headerSize = 8
    static let responseBit: UInt16 = 0x8000

    /// Nil if the key or its version is unknown.
    package let key: StreamKey?
    package let isResponse: Bool
    package let version: UInt16
    package let content: UnsafeRawBufferPointer

    package var size: Int { StreamFrame.headerSize + content.count }

    /// Returns the size of the whole frame that starts at `offset`, or nil if its size field is incomplete.
    package static func size(in buffer: UnsafeRawBufferPointer, at offset: Int) -> Int? {
        guard buffer.count - offset >= 4 else { return nil }
        return 4 + Int(UInt32(bigEndian: buffer.loadUnaligned(fromByteOffset: offset, as: UInt32.self)))
    }

    /// Reads the frame that starts at `offset`. Returns nil if the buffer ends before the frame does.
    package init?(in buffer: UnsafeRawBufferPointer, at offset: Int) throws(DecodingFailure) {
        guard let size = StreamFrame.size(in: buffer, at: offset) else { return nil }
        guard size >= StreamFrame.headerSize else { throw .invalid("frame size") }
        guard size <= buffer.count - offset else { return nil }
        var reader = ByteReader(UnsafeRawBufferPointer(rebasing: buffer[offset + 4..<offset + size]))
        let rawKey: UInt16 = try reader.readBigEndian()
        let version: UInt16 = try reader.readBigEndian()
        key = StreamKey(rawValue: rawKey & ~StreamFrame.responseBit).flatMap {
            version >= 1 && version <= $0.maxVersion ? $0 : nil
        }
        isResponse = rawKey & StreamFrame.responseBit != 0
        self.version = version
        content = try reader.readBytes(reader.remaining)
    }
}

extension ByteWriter {
    package mutating func writeStreamFrame(
        _ key: StreamKey, isResponse: Bool = false, version: UInt16 = 1, _ content: (inout ByteWriter) -> Void
    ) {
        let start = count
        write(UInt32(0))
        writeBigEndian(key.rawValue | (isResponse ? StreamFrame.responseBit : 0))
        writeBigEndian(version)
        content(&self)
        overwrite(at: start, with: UInt32(count - start - 4).byteSwapped)
    }
}
