package import LogStore
package import Primitives
package import QueueClient
package import Replication
package import Topology

/// What a node tells its event loops, in the order in which it learned it.
package enum GatewayEvent: Sendable {
    /// Some time has passed.
    case tick(Instant)
    /// A group has another leader, or none that is known.
    case leaderChanged(GroupID, NodeID?, Term)
    /// For the queue client of one event loop, or of all when `loop` is nil.
    case leaderMessage(LeaderMessage, group: GroupID, from: NodeID, loop: UInt16?)
    /// How the topology changed, for those who keep a copy; `topologyApplied` follows.
    case topologyStepped([TopologyStep])
    case topologyApplied([TopologyApplied])
    /// The change that this node proposed under this counter found no leader in time.
    case topologyExpired(UInt64)
    /// What `MetadataQueries` was asked is so, or was not known in time.
    case metadataAnswer(requestID: UInt64, isConfirmed: Bool)
    /// Another node waits for `MetadataQueries.answer`, which says that all event loops have applied the topology.
    case metadataSyncRequest(MetadataSyncRequest)
    /// From the broker of an event loop, here or on another node.
    case gatewayMessage(Bytes, from: NodeID, loop: UInt16)
    /// A queue led here has dead letters that nobody takes.
    case deadLettersWait(GroupID)
    case nodeUp(NodeID)
    case nodeDown(NodeID)
    /// The peer link to a node is gone, with its data. Nothing of the next one comes before this, but what the
    /// lost one brought in the same tick comes behind it.
    case peerLinkReset(NodeID)
    /// The peer link to a node can take more again.
    case peerLinkDrained(NodeID)
    /// The node log begins or ceases to lack space.
    case logSpaceChanged(LogSpace)

    package init(_ event: NodeEvent) {
        switch event {
        case .tick(let now): self = .tick(now)
        case .nodeUp(let node): self = .nodeUp(node)
        case .nodeDown(let node): self = .nodeDown(node)
        case .peerLinkReset(let node): self = .peerLinkReset(node)
        case .peerLinkDrained(let node): self = .peerLinkDrained(node)
        case .logSpaceChanged(let space): self = .logSpaceChanged(space)
        }
    }
}

extension ShardOutput {
    /// Passes what a tick of the shard and its queues has produced to the event loops.
    package func forEachEvent(with queues: QueueOutput, _ emit: (GatewayEvent) -> Void) {
        for (group, leader, term) in leaderChanges { emit(.leaderChanged(group, leader, term)) }
        if !topologySteps.isEmpty { emit(.topologyStepped(topologySteps)) }
        if !topologyApplied.isEmpty { emit(.topologyApplied(topologyApplied)) }
        for counter in topologyExpired { emit(.topologyExpired(counter)) }
        for (requestID, isConfirmed) in metadataAnswers {
            emit(.metadataAnswer(requestID: requestID, isConfirmed: isConfirmed))
        }
        for request in metadataSyncRequests { emit(.metadataSyncRequest(request)) }
        for (group, node, loop, message) in queues.leaderMessages {
            emit(.leaderMessage(message, group: group, from: node, loop: loop))
        }
        for (node, loop, payload) in gatewayMessages { emit(.gatewayMessage(payload, from: node, loop: loop)) }
        for group in queues.deadLettersWaiting { emit(.deadLettersWait(group)) }
    }
}
