package import StreamLog
package import Topology

/// The retention and segment size from a stream's arguments and policies, or from a queue's archive (history) policy.
package struct StreamSettings: Sendable {
    /// The cap on `stream-max-segment-size-bytes`. Larger segments would only delay the freeing of space.
    private static let maxSegmentBytes: UInt64 = 64 << 20

    /// The stream's role; `formerHistory` for a queue that does not archive its messages.
    package private(set) var role = StreamState.Role.formerHistory
    package private(set) var retention = StreamRetention()
    private var requestedSegmentBytes = StreamSettings.maxSegmentBytes

    /// The default settings, used while the metadata has no record of the stream.
    package init() {}

    package init(of record: QueueRecord, in topology: Topology) {
        let isStream = record.type == .stream
        guard isStream || !record.hasClassicRules else { return }
        let arguments = topology.effectiveArguments(of: record)
        func number(_ name: String) -> UInt64? {
            if case .int(let value)? = arguments[name] { UInt64(exactly: value) } else { nil }
        }
        if case .string(let age)? = arguments[isStream ? "max-age" : "history-max-age"] {
            retention.maxAge = StreamAge.milliseconds(age)
        }
        retention.maxBytes = number(isStream ? "max-length-bytes" : "history-max-bytes")
        role = isStream ? .stream : retention.isUnlimited ? .formerHistory : .history
        requestedSegmentBytes = number("stream-max-segment-size-bytes") ?? requestedSegmentBytes
    }

    /// The limits for one segment file. Files are deleted whole, so each holds at most an eighth of the retained data.
    ///
    /// - Parameter least: The minimum size in bytes, because every file costs memory and a sync.
    package func segmentLimits(least: Int) -> SegmentLimits {
        let targetBytes = min(requestedSegmentBytes, (retention.maxBytes ?? .max) / 8)
        return SegmentLimits(
            bytes: Int(min(max(targetBytes, UInt64(least)), StreamSettings.maxSegmentBytes)),
            duration: retention.maxAge.map { max($0 / 8, 1_000) })
    }
}
