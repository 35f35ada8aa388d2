/// One entry in the data of an `amqp10` chunk, as a stream protocol client published it. Integers are big-endian.
///
///     message:    u32 length with the top bit clear, AMQP 1.0 sections
///     sub-batch:  u8 1ccc0000, u16 messages, u32 uncompressed size, u32 size, messages compressed with `ccc`
package struct StreamEntry {
    package struct SubBatch {
        /// 0 none, 1 gzip, 2 Snappy, 3 LZ4, 4 Zstandard.
        package let compression: UInt8
        package let uncompressedSize: Int
    }

    /// Nil for a single message.
    package let subBatch: SubBatch?
    package let recordCount: Int
    /// Where the message or the sub-batch's data lies. The next entry starts at its end.
    package let payload: Range<Int>

    /// Reads the entry at `start`. Returns nil if the buffer ends before the entry does.
    package init?(in buffer: UnsafeRawBufferPointer, at start: Int) {
        guard buffer.count - start >= 4 else { return nil }
        func word(at offset: Int) -> Int {
            Int(UInt32(bigEndian: buffer.loadUnaligned(fromByteOffset: offset, as: UInt32.self)))
        }
        if buffer[start] & 0x80 == 0 {
            subBatch = nil
            recordCount = 1
            payload = start + 4..<start + 4 + word(at: start)
        } else {
            guard buffer.count - start >= 11 else { return nil }
            subBatch = SubBatch(compression: buffer[start] >> 4 & 7, uncompressedSize: word(at: start + 3))
            recordCount = Int(buffer[start + 1]) << 8 | Int(buffer[start + 2])
            payload = start + 11..<start + 11 + word(at: start + 7)
        }
        guard payload.upperBound <= buffer.count else { return nil }
    }
}
