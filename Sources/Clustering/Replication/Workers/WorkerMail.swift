import LogStore
import PeerLink
import Primitives
import Topology

/// The main shard's interface to one worker, backed by a thread in a server and by a virtual loop in the simulator.
package protocol WorkerPort: AnyObject {
    /// Queues a batch. The worker processes batches in order, and then flushes.
    func post(_ batch: WorkerBatch)
    /// Pauses the worker, processes its posted batches, and runs `body` on the caller's thread. Calls can be nested.
    func withShard<Value>(_ body: (Shard) throws -> Value) rethrows -> Value
    /// Keeps the worker from beginning further work until `resume`, without waiting for it. Pauses can be nested.
    func pause()
    func resume()
}

/// A worker's inputs from one tick of the main shard. The worker processes all of them before any other input.
package struct WorkerBatch: Sendable {
    /// The main shard's view of the cluster; nil if it has not changed since the last batch.
    var mainState: MainShardState?
    var steps: [TopologyStep] = []
    var inputs: [WorkerInput] = []
    /// For each peer, the last sequence numbers sent and received on the main connection. They keep messages on the
    /// worker's own connection from being handled before earlier ones on the main connection.
    var marks: [(peer: NodeID, marks: PeerLinkMarks)] = []
    /// The size of the messages and commands in `inputs`, and of the versions in `steps`.
    package internal(set) var byteCount = 0
}

enum WorkerInput: Sendable {
    /// A peer link has opened or closed. If the route is nil, the main shard relays the worker's messages to the peer.
    case peerLink(NodeID, number: UInt64?, PeerRoute?)
    case peerLinkUp(PeerIdentity, FeatureLevel)
    case peerLinkDown(NodeID)
    /// The peer's worker with the same number is opening its direct connection to this worker.
    case connectionWanted(NodeID)
    /// The main connection to a peer, over which the worker's messages are relayed, is backed up or has drained.
    case backedUp(NodeID, Bool)
    /// The main shard has relayed this many bytes of the worker's messages to the peer.
    case relayed(NodeID, bytes: Int)
    case nodeUp(NodeID, Incarnation)
    case nodeSuspected(NodeID, hasEnded: Bool)
    case nodeEnded(NodeID)
    case nodeStalled(Interval)
    /// The acknowledgements of a peer's earlier process no longer count.
    case peerDistrusted(NodeID)
    case handOver
    case revive
    case clock(NodeID, WallTime, sequence: UInt64)
    case digestsDiffer(NodeID)
    /// A message that arrived on the main connection, and has passed the main shard's checks of its sender.
    case message(PeerMessageKind, Bytes, group: GroupID, from: NodeID)
    /// The worker may release its held output: the main shard has written or sent the lists of past node starts.
    case startHistoriesDone(UInt64)
    case isLive([EntryLocation], requestID: UInt64)
    case relocated([Relocation])
    case scrubbed(ScrubReport)
    case task(@Sendable (Shard) -> Void)
}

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

/// The main shard's state that tells a worker whose messages to accept, and whether it may take part in consensus.
struct MainShardState: Equatable, Sendable {
    struct Peer: Equatable, Sendable {
        let node: NodeID
        let standing: PeerState.Standing
    }

    var initialMembers: [GroupDescriptor.Member] = []
    var peers: [Peer] = []
    var trust = DirectoryTrust()
    var epoch = ClusterEpoch.first
    /// Whether the main shard knows of a node restart that it must record on disk before any further log entry.
    var hasUnrecordedStarts = true

    init() {}

    init(of main: Shard) {
        initialMembers = main.initialMembers
        peers = main.peerNodes.compactMap { node in main.peers[node].map { Peer(node: node, standing: $0.standing) } }
        (trust, epoch) = (main.trust, main.epoch)
        hasUnrecordedStarts = main.startHistories.hasUnrecordedStarts
    }
}
