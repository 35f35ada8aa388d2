import Primitives
import Topology

struct PeerState {
    /// Whether a process whose heartbeats have stopped is known to have ended.
    enum End {
        /// There is no evidence that the process has ended. It may be paused or partitioned.
        case open
        /// The process announced its shutdown, or its connections were closed by its side or by the network.
        case probable
        /// The process announced its shutdown or its connections closed, and no other node receives its heartbeats.
        case certain
    }

    /// The result of comparing lists of past node starts with the peer, to detect a disk restored from a backup.
    enum StartHistoryCheck {
        /// The peer is not connected, or its release is too old to check for disks restored from a backup.
        case unchecked
        case awaited
        case compatible
        /// The logs of the two nodes have diverged after a data directory was restored from an older copy.
        case diverged

        var admitsMessages: Bool { self == .unchecked || self == .compatible }
    }

    var startHistoryCheck = StartHistoryCheck.unchecked
    /// The durable log position that this node last sent the peer, so that the peer can detect a later rollback.
    var reportedFrame: UInt64 = 0
    var isUp = false
    var upSince = Instant.zero
    var isBackedUp = false
    /// Appends that did not fit into this tick take priority over client commands in the next one.
    var appendsHavePriority = false
    /// Whether the peer is suspected to have failed, and is not trusted as a leader until its heartbeats resume.
    var isSuspected = false
    /// Whether the data connection is open.
    var isLinked = false
    var incarnation: Incarnation?
    /// The peer's start number (incarnation) on the newest data connection.
    var process: Incarnation?
    /// When the peer last changed from up to suspected.
    var lostAt = Instant.zero
    /// Until this time, the data directory named in the peer's handshake is not trusted. The metadata has just recorded
    /// a new directory for the peer, and the open connection may be left over from its previous process.
    var directoryDistrustedUntil = Instant.zero
    /// Whether the process is known to have ended since its heartbeats stopped.
    var end = End.open
    /// The peer's data directory on the newest data connection; nil before the first connection.
    var directoryID: StoreID?
    /// The feature level of the peer's release; nil before the first connection.
    var featureLevel: FeatureLevel?
    var failureTimeout: Interval?
    /// Whether the peer's data directory is retired, so its messages are ignored.
    var isRetiredDirectory = false
    /// Whether the peer's data directory appears rolled back, so further messages on this connection are ignored.
    var isDistrusted = false
    /// Tracks how long the peer's heartbeats have disagreed with this node about which groups the peer leads.
    var mismatch = DigestMismatch()
    var digests = LeadershipDigests()
}

/// Hashes of the shared groups that this node leads and that a peer leads. Heartbeats use them to find stale leaders.
struct LeadershipDigests: Sendable {
    /// The XOR of the hashes of the groups that this node leads and the peer follows.
    var led: UInt64 = 0
    /// The XOR of the hashes of the groups that this node believes the peer to lead.
    var believed: UInt64 = 0
}
