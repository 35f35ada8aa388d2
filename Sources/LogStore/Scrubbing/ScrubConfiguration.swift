package import Primitives

/// How often and how fast cold segments are read.
package struct ScrubConfiguration: Hashable, Sendable {
    /// From the begin of one pass over all sealed segments to that of the next; zero for never.
    package var interval = Interval.seconds(24 * 3_600)
    /// Bytes read a second, at most.
    package var rate = 8 << 20

    /// A pass a day, 8 MiB a second.
    package init() {}

    /// The first pass begins this long after the start, or after `interval` if that is shorter: a node that is started
    /// often is scrubbed, too.
    package static let firstDelay = Interval.seconds(60)
}

/// What the scrub has done since the start.
package struct ScrubTotals: Hashable, Sendable {
    /// Passes over all sealed segments that are finished.
    package var passes = 0
    /// Segments read.
    package var segments = 0
    /// Bytes read.
    package var bytes = 0
    /// Segments found whose own structure is damaged.
    package var damagedSegments = 0

    /// Nothing yet.
    package init() {}
}
