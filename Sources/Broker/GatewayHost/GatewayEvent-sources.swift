package import Gateway
package import QueueHost
package import Replication

extension GatewayEvent {
    package init(_ event: NodeEvent) {
        switch event {
        case .tick(let now): self = .tick(now)
        case .liveness(let verdict): self = .liveness(verdict)
        case .peerLinkReset(let node): self = .peerLinkReset(node)
        case .peerLinkDrained(let node): self = .peerLinkDrained(node)
        case .logSpaceChanged(let space): self = .logSpaceChanged(space)
        }
    }
}

extension ShardOutput {
    /// Converts the output of one tick of the shard and its queues to gateway events.
    package func forEachEvent(with queues: QueueOutput, _ emit: (GatewayEvent) -> Void) {
        for (group, leader, term) in leaderChanges { emit(.leaderChanged(group, leader, term)) }
        for (group, candidate, term) in votes { emit(.votedFor(candidate, group, term)) }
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
        for (source, move) in queues.overdueMoves { emit(.moveOverdue(move, source: source)) }
    }
}
