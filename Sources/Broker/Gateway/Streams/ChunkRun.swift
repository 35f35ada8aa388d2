import Primitives
import StreamLog

/// The consecutive chunks that one read has returned. All cursors at their offsets share them.
final class ChunkRun {
    let group: GroupID
    /// Starts at the requested offset. The chunks start later if retention has removed that record.
    let offsets: Range<UInt64>
    let bytes: Int
    /// Empty once the run has been evicted.
    var chunks: [StreamChunk]
    /// The cursors that have not passed the run yet, by their numbers.
    var readers: [UInt64: StreamCursor] = [:]
    let arrival: Instant
    var lastUse: Instant

    /// Returns nil if no chunk ends after `offset`.
    init?(_ chunks: [StreamChunk], of group: GroupID, from offset: UInt64, now: Instant) {
        guard let end = chunks.last?.endOffset, end > offset else { return nil }
        self.group = group
        self.chunks = chunks
        offsets = offset..<end
        bytes = chunks.reduce(0) { $0 + $1.footprint }
        arrival = now
        lastUse = now
    }
}
