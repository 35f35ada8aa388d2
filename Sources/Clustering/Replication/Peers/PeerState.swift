import Primitives
import Topology

/// What the shard knows of another node.
struct PeerState {
    /// Whether a process whose heartbeats have stopped is known to have ended.
    enum End {
        /// There is no evidence that the process has ended. It may be paused or partitioned.
        case open
        /// The process announced its shutdown, or its connections were closed by its side or by the network.
        case alleged
        /// Like `alleged`, and no other node reports receiving its heartbeats.
        case certain
    }

    /// The result of comparing `StartHistories` on the current link.
    enum HistoryCheck {
        /// There is no link, or the peer's release does not compare histories.
        case unchecked
        case awaited
        case compatible
        /// The two nodes have appended entries on different branches of a restored directory.
        case diverged

        var admitsMessages: Bool { self == .unchecked || self == .compatible }
    }

    var historyCheck = HistoryCheck.unchecked
    /// This node's durable frame number in the last history message to the peer.
    var reportedFrame: UInt64 = 0
    /// The peer's heartbeats are arriving.
    var isUp = false
    /// The peer link is applying backpressure.
    var isBackedUp = false
    /// Appends that did not fit into this tick take priority over client commands in the next one.
    var isAppendsTurn = false
    /// The peer is suspected to have failed, and is not trusted as a leader until its heartbeats resume.
    var isSuspected = false
    /// The data connection is open.
    var isLinked = false
    var incarnation: Incarnation?
    /// The peer's incarnation on the newest data connection.
    var process: Incarnation?
    /// When the peer last changed from up to suspected.
    var lostAt = Instant.zero
    /// Until this time, `store` is not trusted. The metadata has recorded another data directory for the node, and the
    /// link may still be open although its process has ended.
    var storeDistrustedUntil = Instant.zero
    /// Whether the process is known to have ended since its heartbeats stopped.
    var end = End.open
    /// The peer's data directory on the newest data connection; nil before the first connection.
    var store: StoreID?
    /// The feature level of the peer's release; nil before the first connection.
    var featureLevel: FeatureLevel?
    /// The failure timeout in its last heartbeat.
    var failureTimeout: Interval?
    /// The peer's data directory is retired, so its messages are ignored.
    var isForeign = false
    /// The peer's data directory appears rolled back, so further messages on this connection are ignored.
    var isDistrusted = false
    /// Tracks a difference between the leadership digest that the peer reports and the one that this node expects.
    var mismatch = DigestMismatch()
    var digests = LeadershipDigests()
}

/// The leaderships that a shard shares with one peer.
struct LeadershipDigests: Sendable {
    /// XOR over the groups that this node leads and the peer follows.
    var led: UInt64 = 0
    /// XOR over the groups that this node believes the peer to lead.
    var believed: UInt64 = 0
}
