package import Primitives

/// Adapts the maximum size of a log frame (batch of records) to the measured duration of writes.
///
/// A synced write takes a fixed time plus a time proportional to its size. Large frames amortize the fixed time. Once
/// the proportional time dominates, larger frames gain little and delay every queued record.
package struct FrameSizer: Sendable {
    /// The limit never falls below this size, unless `LogConfiguration.frameLimit` is smaller.
    package static let smallFrame = 1 << 20
    /// A frame should take no longer than this, because peers suspect a node whose write takes a second.
    private static let longestWrite = Interval.milliseconds(250)

    /// The maximum size of the records in the next frame.
    package private(set) var limit: Int
    private let bounds: ClosedRange<Int>

    package init(_ configuration: LogConfiguration) {
        // Use at most a quarter of a segment, because a frame that does not fit leaves the rest of its segment unused.
        let largest = min(configuration.frameLimit, max(configuration.segmentSize / 4, FrameSizer.smallFrame))
        limit = min(largest, FrameSizer.smallFrame)
        bounds = limit...largest
    }

    package mutating func synced(bytes: Int, in time: Interval) {
        // The estimate ignores the fixed time of a write, so it errs towards smaller frames.
        let bytesPerLongestWrite = Int(UInt64(bytes) * FrameSizer.longestWrite.nanoseconds / max(time.nanoseconds, 1))
        let newLimit = time > FrameSizer.longestWrite ? bytesPerLongestWrite : max(limit, bytesPerLongestWrite)
        limit = min(max(newLimit, bounds.lowerBound), bounds.upperBound)
    }
}
