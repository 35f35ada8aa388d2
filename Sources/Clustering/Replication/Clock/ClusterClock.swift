package import Primitives

/// The median of the wall clocks of this node and its reachable peers (the lower median for an even count). A wrong
/// clock therefore cannot expire messages early as long as most clocks are right. The node uses its own clock while
/// that is ahead of the median by no more than `agreement`.
package struct ClusterClock {
    private struct Reading {
        /// The peer's offset from this process's monotonic clock, in milliseconds.
        var offset: Int64
        /// The heartbeat's sequence number, because the same heartbeat may be reported more than once.
        var sequence: UInt64
    }

    private var peerReadings: [NodeID: Reading] = [:]
    private var ownOffset: Int64 = 0
    private var medianOffset: Int64 = 0
    /// The last median that one wrong clock cannot have decided. Of two clocks that differ, either may be right.
    private var trustedOffset: Int64?
    /// The number of nodes in the cluster, including this one.
    package var size = 1 {
        didSet { update() }
    }
    /// Whether a majority has ever reported its clocks. Until then, a median needs at least three clocks.
    package private(set) var isKnown = false

    /// Changes of the local clock's offset up to this many milliseconds are ignored as jitter.
    private static let jitterTolerance: Int64 = 2
    /// The assumed maximum delay of a heartbeat, in milliseconds. The fastest heartbeat gives the best offset. Both
    /// clocks run at the same rate, so an offset that drops by more than this means that the peer's clock was set back.
    private static let maximumHeartbeatDelay: Int64 = 100

    /// The milliseconds by which the local clock may be ahead of the cluster's median and still be used. Heartbeat
    /// delay makes the peers' clocks look slow, especially after startup. The median then jumps forward when faster
    /// heartbeats arrive, so following it strictly would expire messages early.
    package static let agreement: Int64 = 1_000

    package init() {}

    private static func offset(of wall: WallTime, at now: Instant) -> Int64 {
        // The value may come from a peer, so clamp it to prevent overflow.
        Int64(min(wall.milliseconds, 1 << 60)) - Int64(now.nanoseconds / 1_000_000)
    }

    package mutating func record(_ wall: WallTime, at now: Instant) {
        let offset = ClusterClock.offset(of: wall, at: now)
        guard abs(offset - ownOffset) > ClusterClock.jitterTolerance else { return }
        ownOffset = offset
        update()
    }

    /// Records a reading of a peer's wall clock.
    package mutating func record(_ wall: WallTime, of node: NodeID, sequence: UInt64, at now: Instant) {
        guard peerReadings[node]?.sequence != sequence else { return }
        let offset = ClusterClock.offset(of: wall, at: now)
        let previousReading = peerReadings.updateValue(Reading(offset: offset, sequence: sequence), forKey: node)
        if let previousOffset = previousReading?.offset,
            previousOffset - ClusterClock.maximumHeartbeatDelay...previousOffset ~= offset
        {
            peerReadings[node]?.offset = previousOffset
            return
        }
        if previousReading?.offset != offset { update() }
    }

    package mutating func forget(_ node: NodeID) {
        if peerReadings.removeValue(forKey: node) != nil { update() }
    }

    private mutating func update() {
        let hasMajority = peerReadings.count + 1 >= majority(of: size)
        guard hasMajority || !isKnown else { return }
        let offsets = (peerReadings.values.map(\.offset) + [ownOffset]).sorted()
        // A minority of the nodes can serve if it has most of the voters. Three clocks suffice to outvote a wrong one.
        medianOffset = hasMajority || offsets.count >= 3 ? offsets[(offsets.count - 1) / 2] : ownOffset
        isKnown = hasMajority
        if hasMajority, offsets.count >= 3 || offsets[offsets.count - 1] - offsets[0] <= ClusterClock.agreement {
            trustedOffset = medianOffset
        }
    }

    /// The milliseconds by which this node's clock is ahead of the median; negative if it is behind.
    package var error: Int64 { ownOffset - medianOffset }

    /// The milliseconds to subtract from this node's clock to get the time by which clients mean their dates; nil until
    /// the clocks have outvoted a wrong one, or agreed.
    package var correction: Int64? {
        trustedOffset.map { 0...ClusterClock.agreement ~= ownOffset - $0 ? 0 : ownOffset - $0 }
    }

    /// The milliseconds by which `time` is ahead of the corrected clock.
    func lead(of time: WallTime, at now: Instant) -> UInt64? {
        correction.map { UInt64(clamping: ClusterClock.offset(of: time, at: now) - ownOffset + $0) }
    }

    package subscript(now: Instant) -> WallTime {
        let offset = 0...ClusterClock.agreement ~= error ? ownOffset : medianOffset
        return WallTime(milliseconds: UInt64(max(0, Int64(now.nanoseconds / 1_000_000) + offset)))
    }
}
