package import Primitives

/// What the clocks of a node and of the others that are heard say together: the one in the middle counts, and of two
/// the earlier. So a clock that is wrong does not end the lives of messages, as long as most are right. The node's
/// own clock counts while it agrees with the middle one.
package struct ClusterClock {
    /// What a heartbeat says of its sender's clock.
    private struct Reading {
        /// Milliseconds that it is ahead of this process's monotonic clock; nil when the sender does not tell.
        var lead: Int64?
        /// Of the heartbeat, which may be looked at more than once.
        var sequence: UInt64
    }

    /// Of the nodes that are heard.
    private var others: [NodeID: Reading] = [:]
    private var own: Int64 = 0
    private var middle: Int64 = 0
    /// Nodes of the cluster, this one included.
    package var size = 1 {
        didSet { update() }
    }
    /// Whether a majority was heard once: time goes on as it was when that is lost. Before, it is this node's own.
    package private(set) var isKnown = false

    /// What reading a clock once more may change although nobody has set it.
    private static let tolerance: Int64 = 2
    /// Milliseconds that a heartbeat may be on its way. The quickest says best what the clock says, and as both clocks
    /// run alike, only one that was set back says less.
    private static let latency: Int64 = 100

    /// Milliseconds that a node's own clock may be ahead of the middle one, and count. The others seem behind by the
    /// age of their heartbeats, most of all after a start: a time that lagged with them would leap when quicker ones
    /// come, and end lives early.
    package static let agreement: Int64 = 1_000

    /// Nothing is known.
    package init() {}

    private static func lead(of wall: WallTime, at now: Instant) -> Int64 {
        // A peer's word, which no sum may overflow.
        Int64(min(wall.milliseconds, 1 << 60)) - Int64(now.nanoseconds / 1_000_000)
    }

    /// This node's clock says `wall` now.
    package mutating func note(_ wall: WallTime, at now: Instant) {
        let lead = ClusterClock.lead(of: wall, at: now)
        guard abs(lead - own) > ClusterClock.tolerance else { return }
        own = lead
        update()
    }

    /// Another node's clock says `wall` now; nil when it does not tell.
    package mutating func note(_ wall: WallTime?, of node: NodeID, sequence: UInt64, at now: Instant) {
        guard others[node]?.sequence != sequence else { return }
        let lead = wall.map { ClusterClock.lead(of: $0, at: now) }
        let known = others.updateValue(Reading(lead: lead, sequence: sequence), forKey: node)
        if let lead, let before = known?.lead, before - ClusterClock.latency...before ~= lead {
            others[node]?.lead = before
            return
        }
        if known == nil || known?.lead != lead { update() }
    }

    /// The node is not heard any more.
    package mutating func forget(_ node: NodeID) {
        if others.removeValue(forKey: node) != nil { update() }
    }

    private mutating func update() {
        guard (others.count + 1) * 2 > size else {
            if !isKnown { middle = own }
            return
        }
        let leads = (others.values.compactMap(\.lead) + [own]).sorted()
        middle = leads[(leads.count - 1) / 2]
        isKnown = true
    }

    /// Milliseconds that this node's clock is ahead of the middle one; negative when it is behind.
    package var error: Int64 { isKnown ? own - middle : 0 }

    package subscript(now: Instant) -> WallTime {
        let lead = 0...ClusterClock.agreement ~= error ? own : middle
        return WallTime(milliseconds: UInt64(max(0, Int64(now.nanoseconds / 1_000_000) + lead)))
    }
}
