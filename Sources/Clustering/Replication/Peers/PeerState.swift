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
        /// The process announced its shutdown or its connections closed, and no other node receives its heartbeats.
        case certain
    }

    /// The result of comparing start histories with the peer, which detects restored data directories.
    enum HistoryCheck {
        /// There is no peer link, or the peer's release does not compare start histories.
        case unchecked
        case awaited
        case compatible
        /// The logs of the two nodes have diverged after a data directory was restored from an older copy.
        case diverged

        var admitsMessages: Bool { self == .unchecked || self == .compatible }
    }

    var historyCheck = HistoryCheck.unchecked
    /// The last durable log frame that this node has reported to the peer along with its start histories.
    var reportedFrame: UInt64 = 0
    var isUp = false
    var isBackedUp = false
    /// Appends that did not fit into this tick take priority over client commands in the next one.
    var isAppendsTurn = false
    /// Whether the peer is suspected to have failed, and is not trusted as a leader until its heartbeats resume.
    var isSuspected = false
    /// Whether the data connection is open.
    var isLinked = false
    var incarnation: Incarnation?
    /// The peer's incarnation on the newest data connection.
    var process: Incarnation?
    /// When the peer last changed from up to suspected.
    var lostAt = Instant.zero
    /// Until this time, the data directory that the peer announced is not trusted. The metadata has recorded another
    /// one, and the peer link may still be open although its process has ended.
    var storeDistrustedUntil = Instant.zero
    /// Whether the process is known to have ended since its heartbeats stopped.
    var end = End.open
    /// The peer's data directory on the newest data connection; nil before the first connection.
    var store: StoreID?
    /// The feature level of the peer's release; nil before the first connection.
    var featureLevel: FeatureLevel?
    /// The failure timeout in the peer's last heartbeat.
    var failureTimeout: Interval?
    /// Whether the peer's data directory is retired, so its messages are ignored.
    var isForeign = false
    /// Whether the peer's data directory appears rolled back, so further messages on this connection are ignored.
    var isDistrusted = false
    /// Tracks a difference between the leadership digest that the peer reports and the one that this node expects.
    var mismatch = DigestMismatch()
    var digests = LeadershipDigests()
}

/// Hashes of the groups in which this shard and a peer lead each other. Heartbeats compare them to find stale leaders.
struct LeadershipDigests: Sendable {
    /// The XOR of the hashes of the groups that this node leads and the peer follows.
    var led: UInt64 = 0
    /// The XOR of the hashes of the groups that this node believes the peer to lead.
    var believed: UInt64 = 0
}
