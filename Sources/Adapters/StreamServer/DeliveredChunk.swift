import AMQP
import Gateway
import Messages
import Primitives
import StreamLog

/// Turns stored chunks into the chunks that stream protocol clients receive.
enum DeliveredChunk {
    /// A client spends a credit and a round trip on every chunk, so small ones are joined up to this size.
    private static let maxJoinedSize = 64 << 10
    /// Joined chunks have the time of the first, so their times may differ by at most this many milliseconds.
    private static let maxJoinedTimeSpan: UInt64 = 1_000

    /// Returns a chunk in the format `amqp10` that starts with the records of `first`.
    ///
    /// - Parameter cursor: its next chunks are included if they are small and have already arrived.
    static func make(_ first: StreamChunk, joining cursor: StreamCursor?) -> StreamChunk {
        var size = first.data.count
        var entries = first.entryCount
        var records = first.recordCount
        func takeNext() -> StreamChunk? {
            guard let next = cursor?.peek, size + next.data.count <= maxJoinedSize,
                next.data.count <= maxJoinedSize / 8,
                entries + next.entryCount <= Int(UInt16.max), next.firstOffset == first.firstOffset + UInt64(records),
                next.time.milliseconds &- first.time.milliseconds <= maxJoinedTimeSpan
            else { return nil }
            size += next.data.count
            entries += next.entryCount
            records += next.recordCount
            return cursor?.next()
        }
        var nextChunk = size <= maxJoinedSize / 8 ? takeNext() : nil
        guard nextChunk != nil || first.format == .envelopes else { return first }
        var writer = ByteWriter(capacity: 2 * size)
        append(first, to: &writer)
        while let chunk = nextChunk {
            append(chunk, to: &writer)
            nextChunk = takeNext()
        }
        let data = writer.take()
        var chunk = StreamChunk(
            entries: data, entryCount: entries, recordCount: records, checksum: CRC32.checksum(data))
        chunk.firstOffset = first.firstOffset
        chunk.time = first.time
        chunk.epoch = first.epoch
        return chunk
    }

    private static func append(_ chunk: StreamChunk, to writer: inout ByteWriter) {
        guard chunk.format == .envelopes else { return writer.write(chunk.data) }
        chunk.forEachEnvelope { _, envelope in
            let start = writer.count
            writer.write(UInt32(0))
            envelope.withUnsafeBytes { bytes in
                // An unreadable envelope becomes an empty data section, so that the following offsets stay correct.
                guard let message = try? MessageView(bytes) else { return writer.write([0, 0x53, 0x75, 0xA0, 0]) }
                message.appendAMQP10Record(to: &writer)
            }
            writer.overwrite(at: start, with: UInt32(writer.count - start - 4).byteSwapped)
        }
    }
}

extension StreamFilter {
    /// Returns false only if the chunk has no message that the reader wants.
    func mayMatch(_ chunk: StreamChunk) -> Bool {
        guard chunk.format == .envelopes else { return mayMatch(chunk.filter) }
        var isWanted = false
        chunk.forEachEnvelope { _, envelope in
            guard !isWanted else { return }
            isWanted = envelope.withUnsafeBytes { bytes in
                matches((try? MessageView(bytes))?.header("x-stream-filter-value")?.stringBytes)
            }
        }
        return isWanted
    }
}
