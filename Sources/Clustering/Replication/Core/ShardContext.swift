import Primitives
import Topology

/// The parts of a shard that every component may use: the node's identity, time, replicas, peers and output.
///
/// A component that needs more declares it in a protocol that refines `ShardContext`. The shard owns its components and
/// outlives them.
protocol ShardContext: AnyObject {
    var node: NodeID { get }
    var configuration: ShardConfiguration { get }
    /// The time of the event being handled. A component sets it whenever it is called from outside the shard.
    var now: Instant { get set }
    var topology: Topology { get }
    var replicas: [GroupID: Replica] { get }
    var allReplicas: ReplicaSequence { get }
    var idle: IdleReplicas { get }
    var trust: DirectoryTrust { get }
    var trustEnforcer: TrustEnforcer { get }
    var epoch: ClusterEpoch { get set }
    var peers: Peers { get set }
    var peerNodes: [NodeID] { get }
    var output: ShardOutput { get set }
    var isMain: Bool { get }
    var workers: WorkerShards { get }
    /// A worker shard's requests to the main shard, which are sent at the end of the tick.
    var requests: [WorkerRequest] { get set }

    func hosts(_ group: GroupID) -> Bool
    func isUp(_ other: NodeID) -> Bool
    func isLinked(_ other: NodeID) -> Bool
    /// Schedules the replica to propose its commands and apply its committed entries at the end of the tick.
    func enqueue(_ replica: Replica)
    func activate(_ replica: Replica)
    func scheduleSweep(_ replica: Replica)
}

/// A shard's replicas in the order of their groups. A replica that is removed during the iteration is skipped.
struct ReplicaSequence: Sequence, IteratorProtocol {
    private let shard: Shard
    private var groups: ArraySlice<GroupID>

    init(_ shard: Shard) {
        self.shard = shard
        groups = shard.groups[...]
    }

    mutating func next() -> Replica? {
        while let group = groups.popFirst() {
            if let replica = shard.replicas[group] { return replica }
        }
        return nil
    }
}
