import Primitives
import Topology

/// What the shard knows of another node.
struct PeerState {
    /// Whether a process that is not heard is still there.
    enum End {
        /// It is silent: it may stand still, or be cut off.
        case open
        /// Its connections were ended on its side, or by something in between.
        case alleged
        /// The same, and no other node hears it.
        case certain
    }

    /// The result of comparing `StoreHistories` on the current link.
    enum History {
        /// There is no link, or the peer's release does not compare histories.
        case unchecked
        case awaited
        case compatible
        /// The two nodes have appended entries on different branches of a restored directory.
        case diverged

        var admitsMessages: Bool { self == .unchecked || self == .compatible }
    }

    var history = History.unchecked
    /// This node's durable frame as the peer was last told.
    var toldFrame: UInt64 = 0
    /// The node's heartbeats are heard.
    var isUp = false
    /// Its link has more than it can take.
    var isBackedUp = false
    /// Clients' commands leave the next tick to the appends that found no room in this one.
    var isAppendsTurn = false
    /// Its leaderships are not believed in: it was suspected and has not been heard since.
    var isSuspected = false
    /// The data connection stands.
    var isLinked = false
    var incarnation: Incarnation?
    /// Which start of the node the newest data connection leads to.
    var process: Incarnation?
    /// When it was last given up.
    var lostAt = Instant.zero
    /// Until then its link may stand although the process behind it has ended: the metadata have heard that the node is
    /// on another data directory.
    var storeDoubtedUntil = Instant.zero
    /// What is known of the process since then.
    var end = End.open
    /// Of its newest data connection; nil before there was one.
    var store: StoreID?
    /// What its release knows; nil before it was linked.
    var featureLevel: FeatureLevel?
    /// The failure timeout in its last heartbeat.
    var failureTimeout: Interval?
    /// Its store was replaced by another: nothing it says counts.
    var isForeign = false
    /// A later process of the node lacks what the connection's process had: nothing that still comes by it counts.
    var isOverruled = false
    /// Between its digest and the one that this node believes in.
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
