import StreamLog
import StreamProtocol

/// Iterates over the records of a chunk in either format, and unpacks uncompressed sub-batches.
struct ChunkRecords {
    enum Step {
        /// A record, and where it lies in the chunk's data.
        case record(offset: UInt64, Range<Int>)
        /// A compressed sub-batch. This step repeats until `leaveSubBatch` is called.
        case compressed(StreamEntry, offsets: Range<UInt64>)
        case malformed(offsets: Range<UInt64>)
    }

    let chunk: StreamChunk
    private(set) var offset: UInt64
    private var position = 0
    private var subBatchEnd: (offset: UInt64, position: Int)?

    init(_ chunk: StreamChunk) {
        self.chunk = chunk
        offset = chunk.firstOffset
    }

    var isAtEnd: Bool { offset >= chunk.endOffset }

    /// Returns the next step of a chunk that is not at its end, given the memory of the chunk's data.
    mutating func next(in data: UnsafeRawBufferPointer) -> Step {
        if chunk.format == .envelopes {
            return record(position..<position + Int(chunk.lengths[Int(offset - chunk.firstOffset)]))
        }
        if let end = subBatchEnd {
            if offset < end.offset {
                let inner = StreamEntry(in: UnsafeRawBufferPointer(rebasing: data[..<end.position]), at: position)
                guard let inner, inner.subBatch == nil else { return skip(to: end.offset) }
                return record(inner.payload)
            }
            position = end.position
            subBatchEnd = nil
        }
        guard let entry = StreamEntry(in: data, at: position), entry.recordCount > 0 else {
            return skip(to: chunk.endOffset)
        }
        guard let subBatch = entry.subBatch else { return record(entry.payload) }
        let endOffset = min(offset + UInt64(entry.recordCount), chunk.endOffset)
        guard subBatch.compression == 0 else { return .compressed(entry, offsets: offset..<endOffset) }
        position = entry.payload.lowerBound
        subBatchEnd = (endOffset, entry.payload.upperBound)
        return next(in: data)
    }

    mutating func leaveSubBatch(_ entry: StreamEntry, offsets: Range<UInt64>) {
        (position, offset) = (entry.payload.upperBound, offsets.upperBound)
    }

    private mutating func record(_ range: Range<Int>) -> Step {
        position = range.upperBound
        offset += 1
        return .record(offset: offset - 1, range)
    }

    private mutating func skip(to end: UInt64) -> Step {
        defer { offset = end }
        return .malformed(offsets: offset..<end)
    }
}
