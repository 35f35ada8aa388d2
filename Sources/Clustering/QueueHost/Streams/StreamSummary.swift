package import Primitives
package import StreamLog

/// Monitoring data for one replica of a stream, or of a queue's archive.
package struct StreamSummary: Sendable {
    package let isHistory: Bool
    package let status: StreamStatus
    /// The uncompressed size of the messages in the files. Those of the last second may not be written yet.
    package let dataBytes: UInt64
    package let diskBytes: UInt64
    package let segmentCount: Int
    /// The time of the oldest message; nil if there is none.
    package let firstTime: WallTime?
    /// Records that this replica has lost, and is trying to fetch from the others.
    package let missing: OffsetRanges
    /// Messages that were dropped as duplicates since this node started.
    package let duplicateCount: UInt64
}

/// The records that one replica has in its files or its log, as far as damage has been found.
package struct StreamHoldings: Sendable {
    /// From the first record that is retained to the end of what the replica has applied.
    package let offsets: Range<UInt64>
    /// The records within `offsets` that the replica can get only from another replica.
    package let lacking: OffsetRanges
}
