package import Primitives

/// The timing settings of the failure detector.
package struct LivenessConfiguration: Hashable, Sendable {
    /// The longest time between two heartbeats, and between two ticks of the failure detector.
    package var interval = Interval.milliseconds(25)
    package var minimumFailureTimeout = Interval.milliseconds(300)
    package var maximumFailureTimeout = Interval.seconds(1)
    /// A peer is suspected if it reports an fdatasync that has been running for this long.
    package var diskStall = Interval.seconds(1)
    /// A peer is suspected if it reports an event loop stalled for this long. `LoopStallThreshold` adapts the value.
    package var loopStall = Interval.seconds(1)
    /// How late the failure detector's tick may be before it concludes that this node itself was paused.
    package var ownPauseTolerance = Interval.milliseconds(50)
    /// How long a late heartbeat or a false suspicion keeps the failure timeout raised.
    package var memory = Interval.seconds(60)

    /// The shortest silence after which a peer is late; see `Lateness`.
    var lateTimeout: Interval { minimumFailureTimeout * 3 / 10 }
    /// The time between two heartbeats of a node that has recently written to its log.
    var busyInterval: Interval { min(lateTimeout / 4, interval) }

    /// The default of `cluster.failure_timeout`. It leaves a margin for packet loss, and for a container's CPU quota,
    /// which can stop a process for most of 100 ms.
    package static let defaultTimeout = Interval.milliseconds(200)

    /// Uses the property defaults: a 25 ms interval and a 300 ms timeout.
    package init() {}

    /// Derives the settings from `timeout`, the shortest silence after which a peer is suspected.
    package init(timeout: Interval) {
        minimumFailureTimeout = timeout
        maximumFailureTimeout = max(maximumFailureTimeout, timeout)
        diskStall = max(diskStall, timeout)
        loopStall = max(loopStall, timeout)
        // A longer timeout does not lengthen the interval, because peers may be configured with a shorter timeout.
        interval = Interval(nanoseconds: min(timeout, Self.defaultTimeout).nanoseconds / 4)
    }
}
