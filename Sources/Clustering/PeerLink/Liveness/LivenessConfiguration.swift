package import Primitives

/// The detector's times.
package struct LivenessConfiguration: Hashable, Sendable {
    /// Time between two heartbeats, and between two turns of the detector.
    package var interval = Interval.milliseconds(25)
    /// The shortest silence that raises suspicion. The threshold in force adapts to what was observed.
    package var minimumSilence = Interval.milliseconds(300)
    /// The longest that the threshold grows to.
    package var maximumSilence = Interval.seconds(1)
    /// A reported age of an fdatasync that raises suspicion.
    package var diskStall = Interval.seconds(1)
    /// A reported age of a loop's last turn that raises suspicion. `LoopStallThreshold` adapts it.
    package var loopStall = Interval.seconds(1)
    /// How far past its turn the detector may come before it counts as having stood still itself.
    package var ownDelay = Interval.milliseconds(50)
    /// How long an observed gap or a false alarm raises the threshold.
    package var memory = Interval.seconds(60)

    /// The default of `cluster.failure_timeout`.
    package static let defaultTimeout = Interval.milliseconds(200)

    /// Frequent heartbeats and a timeout of twelve intervals.
    package init() {}

    /// Derives the times from the shortest silence that raises suspicion.
    package init(timeout: Interval) {
        minimumSilence = timeout
        maximumSilence = max(maximumSilence, timeout)
        diskStall = max(diskStall, timeout)
        loopStall = max(loopStall, timeout)
        // Longer timeouts keep the interval, because the peers may be configured with a shorter one.
        interval = Interval(nanoseconds: min(timeout, Self.defaultTimeout).nanoseconds / 4)
    }
}
