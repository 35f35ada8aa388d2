import LogStore
import PeerLink
import Primitives
import Topology

/// The main shard's way to one worker. A server has a thread behind it, and the simulator a virtual event loop.
package protocol WorkerPort: AnyObject {
    /// Has the worker take a batch and flush, after the batches that were posted before.
    func post(_ batch: WorkerBatch)
    /// Stops the worker, lets it take all posted batches, and runs `body` on the caller's thread. Visits can be nested.
    func visit<Value>(_ body: (Shard) throws -> Value) rethrows -> Value
    /// Keeps the worker from beginning further work until `resume`, without waiting for it. Pauses can be nested.
    func pause()
    func resume()
}

/// What one tick of the main shard has for a worker. The worker takes all of it before it handles anything else.
package struct WorkerBatch: Sendable {
    /// Nil if it has not changed.
    var standing: NodeStanding?
    var steps: [TopologyStep] = []
    var inputs: [WorkerInput] = []
    /// The marks of the direct links at the end of the tick.
    var marks: [(peer: NodeID, marks: LinkMarks)] = []
    /// The size of the messages and commands in `inputs`.
    package internal(set) var byteCount = 0
}

/// An input that the main shard passes on to a worker.
enum WorkerInput: Sendable {
    /// The link to a peer has opened or closed. Without a route, the worker's messages go through the main shard.
    case link(NodeID, number: UInt64?, PeerRoute?)
    case linkUp(PeerIdentity, FeatureLevel)
    case linkDown(NodeID)
    /// The main connection to a peer, over which the worker's messages are relayed, is backed up or has drained.
    case backedUp(NodeID, Bool)
    /// The main shard has passed this many bytes of the worker on to the link.
    case relayed(NodeID, bytes: Int)
    case nodeUp(NodeID, Incarnation)
    case nodeSuspected(NodeID, hasEnded: Bool)
    case nodeEnded(NodeID)
    case nodeStalled
    /// The acknowledgements of a peer's earlier process no longer count.
    case peerOverruled(NodeID)
    case holdBack
    case acceptedCopy
    case handOver
    case revive
    case clock(NodeID, WallTime?, sequence: UInt64)
    case digestsDiffer(NodeID)
    /// A message that arrived on the main connection, and has passed the main shard's checks of its sender.
    case message(PeerMessageKind, Bytes, group: GroupID, from: NodeID)
    /// The histories have been written and sent as the worker asked in `WorkerRequest.histories`.
    case historiesDone(UInt64)
    case isLive([EntryLocation], question: UInt64)
    case relocated([Relocation])
    case scrubbed(ScrubReport)
    /// Work of the shard's owner.
    case task(@Sendable (Shard) -> Void)
}

/// What a worker needs of the main shard.
enum WorkerRequest: Sendable {
    case propose(TopologyCommand)
    /// The worker holds its output back until `WorkerInput.historiesDone`.
    case histories(HistoryNeeds, id: UInt64)
    /// A process lacks entries that its data directory has acknowledged.
    case forgot(PeerIdentity)
    case note(JournalEvent, at: Instant)
    case leaderless(Bool)
    case digests(NodeID, LeadershipDigests)
    /// The worker's own connection to a peer is backed up or has drained.
    case backedUp(NodeID, Bool, link: UInt64)
    case relay(Bytes, to: NodeID, link: UInt64)
    case resetLink(NodeID, link: UInt64, LinkDownReason)
    case live([Bool], question: UInt64)
}

/// What has to happen to the histories of the data directories before a worker's output leaves; see `HistoryExchange`.
struct HistoryNeeds: Equatable, Sendable {
    /// The output has entries that must follow a record of the histories.
    var hasEntries = false
    var isNewTerm = false
    /// The peers to which it sends votes.
    var voters: [NodeID] = []
}

/// What one tick of a worker has for the main shard and its owner.
package struct WorkerReport: Sendable {
    /// The worker's number.
    let shard: Int
    var requests: [WorkerRequest] = []
    /// Only the leader changes, gateway messages, events and the output of the services.
    var output = ShardOutput()
    /// The size of the messages for this node's gateways.
    var byteCount = 0
}

/// The parts of the main shard's state by which a worker decides whom it listens to, and whether it may take part.
struct NodeStanding: Equatable, Sendable {
    struct Peer: Equatable, Sendable {
        let node: NodeID
        let history: PeerState.History
        let isForeign: Bool
        let isOverruled: Bool

        init(_ node: NodeID, _ state: PeerState) {
            self.node = node
            (history, isForeign, isOverruled) = (state.history, state.isForeign, state.isOverruled)
        }
    }

    var founders: [GroupDescriptor.Member] = []
    var peers: [Peer] = []
    var isIsolated = false
    /// The histories have starts that must be written before the next entry.
    var hasUnrecordedStarts = true

    init() {}

    init(of main: Shard) {
        founders = main.founders
        peers = main.peerNodes.compactMap { node in main.peers[node].map { Peer(node, $0) } }
        isIsolated = main.histories.isIsolated
        hasUnrecordedStarts = main.histories.hasUnrecordedStarts
    }
}
