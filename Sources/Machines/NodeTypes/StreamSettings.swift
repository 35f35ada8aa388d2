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
    package init() {}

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
    package func segmentLimits(least: Int) -> SegmentLimits {
        let wanted = min(requestedSegment, (retention.maxBytes ?? .max) / 8)
        return SegmentLimits(
            bytes: Int(min(max(wanted, UInt64(least)), StreamSettings.largestSegment)),
            duration: retention.maxAge.map { max($0 / 8, 1_000) })
    }
}
