package import Primitives
package import StreamLog
package import Topology

/// What the arguments and policies of a stream, or the history policy of a queue, require.
package struct StreamSettings: Sendable {
    /// Larger segments would only delay the freeing of space, whatever `stream-max-segment-size-bytes` allows.
    private static let largestSegment: UInt64 = 64 << 20

    /// `formerHistory` for a queue that is to keep no history.
    package private(set) var role = StreamState.Role.formerHistory
    package private(set) var retention = StreamRetention()
    private var requestedSegment = StreamSettings.largestSegment

    /// The settings while the metadata does not have the stream's record.
    init() {}

    package init(of record: QueueRecord, in topology: Topology) {
        let isStream = record.type == .stream
        guard topology.isEnabled(.streams), isStream || !record.hasClassicRules else { return }
        let arguments = topology.effectiveArguments(of: record)
        func number(_ name: String) -> UInt64? {
            if case .int(let value)? = arguments[name] { UInt64(exactly: value) } else { nil }
        }
        if case .string(let age)? = arguments[isStream ? "max-age" : "history-max-age"] {
            retention.maxAge = StreamAge.milliseconds(age)
        }
        retention.maxBytes = number(isStream ? "max-length-bytes" : "history-max-bytes")
        role = isStream ? .stream : retention.isUnlimited ? .formerHistory : .history
        requestedSegment = number("stream-max-segment-size-bytes") ?? requestedSegment
    }

    /// Files are deleted whole, so each holds at most an eighth of what is retained, unless that is below `least`.
    ///
    /// - Parameter least: the smallest size, because every file costs memory and a sync.
    func segmentLimits(least: Int) -> SegmentLimits {
        let wanted = min(requestedSegment, (retention.maxBytes ?? .max) / 8)
        return SegmentLimits(
            bytes: Int(min(max(wanted, UInt64(least)), StreamSettings.largestSegment)),
            duration: retention.maxAge.map { max($0 / 8, 1_000) })
    }
}

/// What monitors are told about one replica of a stream, or of a queue's history.
package struct StreamSummary: Sendable {
    package let isHistory: Bool
    package let status: StreamStatus
    /// The bytes of the messages before compression, without the last second's.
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
    /// Those of them that it can get only from another replica.
    package let lacking: OffsetRanges
}
