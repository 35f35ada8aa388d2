package import Primitives

/// Derives from the durations of writes how large a frame may be.
///
/// A write with its sync takes a base time, plus a time that grows with its size. Large frames spread the base time
/// over more bytes. Once the bytes dominate, they gain little and delay every record that waits.
package struct FrameSizer: Sendable {
    /// Frames may always be this large.
    package static let smallFrame = 1 << 20
    /// A frame should take no longer than this, because peers suspect a node whose write takes a second.
    private static let longestWrite = Interval.milliseconds(250)

    /// The most bytes of records in the next frame.
    package private(set) var limit: Int
    private let bounds: ClosedRange<Int>

    package init(_ configuration: LogConfiguration) {
        // A frame that does not fit leaves the rest of its segment unused.
        let largest = min(configuration.frameLimit, max(configuration.segmentSize / 4, FrameSizer.smallFrame))
        limit = min(largest, FrameSizer.smallFrame)
        bounds = limit...largest
    }

    package mutating func synced(bytes: Int, in time: Interval) {
        // This ignores the base time, so it underestimates what a longer write could hold.
        let fitting = Int(UInt64(bytes) * FrameSizer.longestWrite.nanoseconds / max(time.nanoseconds, 1))
        let wanted = time > FrameSizer.longestWrite ? fitting : max(limit, fitting)
        limit = min(max(wanted, bounds.lowerBound), bounds.upperBound)
    }
}
