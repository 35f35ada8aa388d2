import LogStore
import NodeTypes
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
    case liveness(LivenessVerdict)
    case nodeEnded(NodeID)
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
