import Primitives
import QueueClient
import QueueHost
import QuorumQueue
import Replication
import Topology

/// What the node's main loop tells a client loop, in the order in which the node learned it.
enum LoopNews: Sendable {
    case node(NodeNews)
    case topology([TopologyStep], members: [NodeID])
    /// What became of a change that the client loop proposed; behind the topology that has it.
    case proposed(UInt64, Result<TopologyOutcome, ProposeFailure>)
    /// The answer to a `LoopRequest.confirmMetadata`, behind the topology that it is about.
    case metadataConfirmed(UInt64, Bool)
    /// Bytes for a node that wait on the main loop no longer.
    case taken(Int, for: NodeID)
    /// Why publishers have to wait, or that they need not.
    case alarm(String?)
    /// The node's lease. It follows the topology that its grants require.
    case lease(LeaseStatus)
    /// The process of a node that is down is known to have ended.
    case nodeEnded(NodeID)
}

/// What a client loop wants of the node's main loop.
enum LoopRequest: Sendable {
    case send(LoopParcel, to: NodeID, LinkAge)
    case propose(UInt64, TopologyCommand)
    /// One more `LoopNews.topology` was taken.
    case followed
    /// Whether the topology is as new as what any node has answered; with a number for the answer.
    case confirmMetadata(UInt64)
    /// The answer is a `leaderChanged`.
    case findLeader(GroupID)
    case expediteElection(GroupID)
}

/// How often the link to a node was lost, as far as a client loop had heard when it sent something: what it sent before
/// it heard of the last time is lost with the link.
typealias LinkAge = UInt32

/// What a client loop sends to a node, this one or another.
enum LoopParcel: Sendable {
    /// For the leader of a queue.
    case client(ClientMessage, group: GroupID)
    /// For the broker of the node's event loop with this number.
    case gateway(Bytes, shard: UInt16)

    /// Bytes of commands and bodies.
    var byteCount: Int {
        switch self {
        case .client(.commands(let commands), _): commands.batch.byteCount
        case .client: 0
        case .gateway(let payload, _): payload.count
        }
    }
}
