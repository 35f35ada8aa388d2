import Primitives
package import StreamLog
import StreamProtocol

/// Batches the chunks that RabbitMQ delivers into `StreamBackupPart` uploads for Warren.
///
/// RabbitMQ gives offsets to its internal records too, such as those that hold stored offsets, and does not deliver
/// them. They become gaps, and so do the messages that its retention has removed.
package struct CopiedChunks {
    /// A larger chunk is split, because Warren limits a chunk to about one message of the largest size.
    private static let chunkSize = 1 << 20
    private static let partSize = 2 << 20
    /// RabbitMQ does not deliver a chunk's Bloom filter. This one matches everything, so no consumer skips the chunk.
    private static let matchAllFilter = Bytes([UInt8](repeating: .max, count: StreamFilter.sizes.lowerBound))

    package private(set) var nextOffset: UInt64
    private var chunks: [StreamChunk] = []
    private var size = 0

    /// - Parameter offset: where Warren's copy continues.
    package init(from offset: UInt64) { nextOffset = offset }

    package var isFull: Bool { size >= CopiedChunks.partSize }

    /// Adds the entries of a delivered chunk that have not been copied.
    ///
    /// - Returns: false if the chunk is malformed.
    package mutating func add(_ delivered: StreamChunk) -> Bool {
        guard let smallChunks = CopiedChunks.split(delivered) else { return false }
        for smallChunk in smallChunks where smallChunk.endOffset > nextOffset {
            if smallChunk.firstOffset > nextOffset {
                chunks.append(StreamChunk(gap: nextOffset..<smallChunk.firstOffset, time: smallChunk.time))
            }
            chunks.append(smallChunk.dropping(before: nextOffset))
            nextOffset = smallChunk.endOffset
            size += smallChunk.footprint
        }
        return true
    }

    /// Returns the chunks added since the last call; nil if there are none.
    package mutating func take() -> StreamBackupPart? {
        defer {
            chunks = []
            size = 0
        }
        return chunks.isEmpty ? nil : StreamBackupPart(chunks, orAt: nextOffset)
    }

    private static func split(_ chunk: StreamChunk) -> [StreamChunk]? {
        guard chunk.firstOffset <= StreamChunk.offsetLimit - UInt64(chunk.recordCount) else { return nil }
        var smallChunks: [StreamChunk] = []
        var start = 0
        var end = 0
        var entries = 0
        var records = 0
        func finishChunk() {
            let data = chunk.data[start..<end]
            var smallChunk = StreamChunk(
                entries: data, entryCount: entries, recordCount: records, checksum: CRC32.checksum(data))
            smallChunk.firstOffset = smallChunks.last?.endOffset ?? chunk.firstOffset
            smallChunk.time = chunk.time
            smallChunk.filter = matchAllFilter
            smallChunks.append(smallChunk)
            start = end
            entries = 0
            records = 0
        }
        while let entry = chunk.data.withUnsafeBytes({ StreamEntry(in: $0, at: end) }) {
            if entries > 0, entry.payload.upperBound - start > chunkSize || entries == Int(UInt16.max) { finishChunk() }
            end = entry.payload.upperBound
            entries += 1
            records += entry.recordCount
        }
        if entries > 0 { finishChunk() }
        let isComplete = end == chunk.data.count && smallChunks.last?.endOffset == chunk.endOffset
        return isComplete && CRC32.checksum(chunk.data) == chunk.checksum ? smallChunks : nil
    }
}
