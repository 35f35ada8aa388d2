package import Primitives

/// How often and how fast sealed log segments are read in the background to detect corruption.
package struct ScrubConfiguration: Hashable, Sendable {
    /// The time between the starts of two passes over all sealed segments. Zero disables scrubbing.
    package var interval = Interval.seconds(24 * 3_600)
    /// The maximum read rate in bytes per second.
    package var rate = 8 << 20

    package init() {}

    /// The delay from startup to the first pass, unless `interval` is shorter. It is short so that a node that restarts
    /// often is still scrubbed.
    package static let firstDelay = Interval.seconds(60)
}

/// Scrub counters since the node started.
package struct ScrubTotals: Hashable, Sendable {
    package var passes = 0
    package var segments = 0
    package var bytes = 0
    /// The number of segments found with damaged framing, such as a header or the footer.
    package var damagedSegments = 0

    package init() {}
}
