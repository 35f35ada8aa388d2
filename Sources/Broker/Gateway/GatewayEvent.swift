package import NodeTypes
package import Primitives
package import QueueClient
package import QuorumQueue
package import Topology

/// An event from a node to its event loops. Events arrive in the order in which the node saw them.
package enum GatewayEvent: Sendable {
    case tick(Instant)
    /// The node is nil if no leader is known.
    case leaderChanged(GroupID, NodeID?, Term)
    /// This node has voted for a candidate, which takes commands for the term in case it wins.
    case votedFor(NodeID, GroupID, Term)
    /// For the queue client on one event loop, or on all loops if `loop` is nil.
    case leaderMessage(LeaderMessage, group: GroupID, from: NodeID, loop: UInt16?)
    /// The topology changes, for event loops that keep a copy. `topologyApplied` follows.
    case topologyStepped([TopologyStep])
    case topologyApplied([TopologyApplied])
    /// The proposal with this counter found no metadata leader in time.
    case topologyExpired(UInt64)
    /// The result of a request to `MetadataQueries`. `isConfirmed` is false if it was not confirmed in time.
    case metadataAnswer(requestID: UInt64, isConfirmed: Bool)
    /// Another node waits for `MetadataQueries.answer`, which says that all event loops have applied the topology.
    case metadataSyncRequest(MetadataSyncRequest)
    /// A payload from the gateway of another event loop, on this node or another.
    case gatewayMessage(Bytes, from: NodeID, loop: UInt16)
    /// A queue led by this node has dead letters and no dead-letter publisher.
    case deadLettersWait(GroupID)
    /// A queue led by this node has messages whose move to another queue is overdue.
    case moveOverdue(OverdueMove, source: GroupID)
    /// The failure detector's verdict on a peer.
    case liveness(LivenessVerdict)
    /// The peer link to a node was lost, with its data in flight. This event precedes all messages of the next peer
    /// link. Messages that the lost link delivered in the same tick follow this event.
    case peerLinkReset(NodeID)
    case peerLinkDrained(NodeID)
    /// The node log has run out of disk space, or has recovered.
    case logSpaceChanged(LogSpace)
}
