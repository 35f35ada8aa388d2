package import Primitives

package enum StreamPosition: Hashable, Sendable {
    case first
    /// The newest chunk.
    case last
    /// The next record that is published.
    case next
    /// This offset, or the first retained one. A reader waits if the offset is beyond the end.
    case offset(UInt64)
    /// Like `offset`, but an offset beyond the end means `next`.
    case offsetOrNext(UInt64)
    /// The first chunk that was committed at or after this time.
    case time(WallTime)
}

package struct StreamStatus: Hashable, Sendable {
    package let firstOffset: UInt64
    package let nextOffset: UInt64
    /// The first offset of the newest chunk; `nextOffset` if the stream is empty.
    package let lastChunkOffset: UInt64

    package init(firstOffset: UInt64, nextOffset: UInt64, lastChunkOffset: UInt64) {
        self.firstOffset = firstOffset
        self.nextOffset = nextOffset
        self.lastChunkOffset = lastChunkOffset
    }

    package var recordCount: UInt64 { nextOffset - firstOffset }
}

/// A request to a replica of a stream. Any request can be repeated, at the same replica or another.
package enum StreamRequest: Hashable, Sendable {
    /// Reads about `byteLimit` bytes of chunks from an offset. Any replica answers, as soon as it has a chunk, or with
    /// none after `pollTime`. With a limit of 0, it answers at once with only the status.
    case read(from: UInt64, byteLimit: Int)
    /// Waits for a change of a consumer group. Any replica answers, as soon as the group's version exceeds `after`, or
    /// with no status after `pollTime`.
    case watch(group: String, after: UInt64)
    /// Like `read`, but for a replica that is repairing a gap. It is answered at once.
    case fetch(from: UInt64)

    // Only the leader answers this and the following requests. Its answers are linearizable.
    case resolve(StreamPosition)
    case storedOffset(name: String)
    case sequence(reference: String)
    case tracking
    case checkpoint(withNames: Bool)

    /// How long a replica holds a request that it cannot answer yet. This bounds the cost of abandoned requests.
    package static let pollTime = Interval.seconds(20)
    /// The highest `byteLimit`.
    package static let readLimit = 1 << 20

    package var needsLeader: Bool {
        switch self {
        case .read, .watch, .fetch: false
        case .resolve, .storedOffset, .sequence, .tracking, .checkpoint: true
        }
    }
}

package enum StreamReply: Sendable {
    /// Consecutive chunks. The first holds the requested offset, or else the first record that is kept.
    case chunks([StreamChunk], StreamStatus)
    case group(StreamGroupStatus?)
    case position(UInt64, StreamStatus)
    /// A stored offset or a publisher's sequence; nil if there is none under that name.
    case number(UInt64?)
    case tracking(offsets: [NamedNumber], sequences: [NamedNumber])
    case checkpoint(StreamCheckpoint)
    /// This node cannot answer, because it does not lead, has no replica, or is behind.
    case unavailable(leader: NodeID?)
    /// This replica lacks the records from the requested offset up to this one, and can get them only from another.
    case missing(until: UInt64)
}
