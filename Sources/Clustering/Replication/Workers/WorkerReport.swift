import PeerLink
import Primitives
import Topology

enum WorkerRequest: Sendable {
    case propose(TopologyCommand, mayDefer: Bool)
    /// Asks the main shard to write or send the lists of past node starts, which expose a disk restored from a backup.
    /// The worker holds back its entries and messages until that is done.
    case startHistories(StartHistoryRequest, id: UInt64)
    /// A peer lacks entries that it acknowledged earlier, so its data directory was rolled back.
    case forgot(PeerIdentity)
    /// An election waits for the peers to report where their logs end.
    case logEnds
    case note(JournalEvent, at: Instant)
    case leaderless(Bool)
    case recovering(Bool)
    case digests(NodeID, LeadershipDigests)
    /// The worker's own connection to a peer is backed up or has drained.
    case backedUp(NodeID, Bool, link: UInt64)
    case relay(Bytes, to: NodeID, link: UInt64)
    case resetLink(NodeID, link: UInt64, PeerLinkDownReason)
    case live([Bool], requestID: UInt64)
}

/// What a worker is about to write or send. The main shard must first store or send the lists of past node starts, so
/// that a later restore from a backup can be detected.
struct StartHistoryRequest: Equatable, Sendable {
    /// Whether the worker is about to write log entries.
    var hasEntries = false
    var isNewTerm = false
    /// The peers to which the worker is about to send votes. They must first be told how far this node's log is
    /// durable, so that they can detect a later rollback that erases the vote.
    var voters: [NodeID] = []
}

/// The output of one tick of a worker shard for the main event loop.
package struct WorkerReport: Sendable {
    let shard: Int
    var requests: [WorkerRequest] = []
    /// The output that the main loop handles: leader changes, messages for clients, events and state machine output.
    var output = ShardOutput()
    /// The size of the deliveries and other messages for this node's clients.
    var byteCount = 0
}
