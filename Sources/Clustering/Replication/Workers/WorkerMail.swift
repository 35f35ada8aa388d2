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
    /// Nil if it has not changed.
    var mainState: MainShardState?
    var steps: [TopologyStep] = []
    var inputs: [WorkerInput] = []
    /// The marks of the direct links at the end of the tick.
    var marks: [(peer: NodeID, marks: PeerLinkMarks)] = []
    /// The size of the messages and commands in `inputs`.
    package internal(set) var byteCount = 0
}

/// An input that the main shard passes on to a worker.
enum WorkerInput: Sendable {
    /// The link to a peer has opened or closed. Without a route, the worker's messages go through the main shard.
    case peerLink(NodeID, number: UInt64?, PeerRoute?)
    case peerLinkUp(PeerIdentity, FeatureLevel)
    case peerLinkDown(NodeID)
    /// The main connection to a peer, over which the worker's messages are relayed, is backed up or has drained.
    case backedUp(NodeID, Bool)
    /// The main shard has relayed this many bytes of the worker's messages to the peer.
    case relayed(NodeID, bytes: Int)
    case nodeUp(NodeID, Incarnation)
    case nodeSuspected(NodeID, hasEnded: Bool)
    case nodeEnded(NodeID)
    case nodeStalled
    /// The acknowledgements of a peer's earlier process no longer count.
    case peerDistrusted(NodeID)
    case suspendVoting
    case acceptedCopy
    case handOver
    case revive
    case clock(NodeID, WallTime?, sequence: UInt64)
    case digestsDiffer(NodeID)
    /// A message that arrived on the main connection, and has passed the main shard's checks of its sender.
    case message(PeerMessageKind, Bytes, group: GroupID, from: NodeID)
    /// The histories have been written and sent as the worker asked in `WorkerRequest.histories`.
    case historiesDone(UInt64)
    case isLive([EntryLocation], requestID: UInt64)
    case relocated([Relocation])
    case scrubbed(ScrubReport)
    /// A closure to run on the worker's shard.
    case task(@Sendable (Shard) -> Void)
}

/// A request or notification from a worker to the main shard.
enum WorkerRequest: Sendable {
    case propose(TopologyCommand)
    /// The worker holds its output back until `WorkerInput.historiesDone`.
    case histories(StartHistoryNeeds, id: UInt64)
    /// A process lacks entries that its data directory has acknowledged.
    case forgot(PeerIdentity)
    case note(JournalEvent, at: Instant)
    case leaderless(Bool)
    case digests(NodeID, LeadershipDigests)
    /// The worker's own connection to a peer is backed up or has drained.
    case backedUp(NodeID, Bool, link: UInt64)
    case relay(Bytes, to: NodeID, link: UInt64)
    case resetLink(NodeID, link: UInt64, PeerLinkDownReason)
    case live([Bool], requestID: UInt64)
}

/// Which data directory histories must be written or sent before a worker's output is released; see `StartHistoryExchange`.
struct StartHistoryNeeds: Equatable, Sendable {
    /// The output has entries that must follow a record of the histories.
    var hasEntries = false
    var isNewTerm = false
    /// The peers to which the output sends votes.
    var voters: [NodeID] = []
}

/// The output of one worker tick for the main shard and its owner.
package struct WorkerReport: Sendable {
    /// The worker's number.
    let shard: Int
    var requests: [WorkerRequest] = []
    /// Only the leader changes, gateway messages, events and the output of the services.
    var output = ShardOutput()
    /// The size of the messages for this node's gateways.
    var byteCount = 0
}

/// The main shard's state that tells a worker whose messages to accept, and whether it may take part in consensus.
struct MainShardState: Equatable, Sendable {
    struct Peer: Equatable, Sendable {
        let node: NodeID
        let history: PeerState.HistoryCheck
        let isForeign: Bool
        let isDistrusted: Bool

        init(_ node: NodeID, _ state: PeerState) {
            self.node = node
            (history, isForeign, isDistrusted) = (state.historyCheck, state.isForeign, state.isDistrusted)
        }
    }

    var founders: [GroupDescriptor.Member] = []
    var peers: [Peer] = []
    var isIsolated = false
    /// Whether the data directory histories contain node starts that must be written before the next entry.
    var hasUnrecordedStarts = true

    init() {}

    init(of main: Shard) {
        founders = main.founders
        peers = main.peerNodes.compactMap { node in main.peers[node].map { Peer(node, $0) } }
        isIsolated = main.histories.isIsolated
        hasUnrecordedStarts = main.histories.hasUnrecordedStarts
    }
}
