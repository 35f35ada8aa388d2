import Gateway
package import Primitives
package import Topology

/// The `state` of a queue in the HTTP API.
package enum QueueAvailability: String {
    case running
    case down
    case minority
}

// What the status of a queue says about its replicas.
extension WiredNode {
    package func state(of queue: QueueRecord) -> QueueAvailability {
        guard queue.isTransient || hasQuorum(queue) else { return .minority }
        return knownLeader(of: queue) == nil ? .down : .running
    }

    /// Returns nil instead of a guess at the leader if this node has seen no term of a replicated queue.
    package func knownLeader(of queue: QueueRecord) -> NodeID? {
        knownLeader(of: queue.group, isTransient: queue.isTransient)
    }

    package func knownLeader(of group: GroupID, isTransient: Bool) -> NodeID? {
        let known = leader(of: group)
        // An idle replica may not have been told yet that its leader has failed.
        guard let node = known.node, isUp(node) else { return nil }
        return isTransient || known.term > .zero ? node : nil
    }

    /// Whether a node is reachable, and has the data of its replica of the queue.
    package func isOnline(_ node: NodeID, for queue: QueueRecord) -> Bool {
        isUp(node) && !topology.isReplicaLost(ofQueue: queue.id, on: node)
            && queue.membership?.replicas.contains { $0.node == node && $0.isJoining } != true
    }

    /// Whether most of the replicas that vote are online. A leader proves that new ones have begun to vote.
    package func hasQuorum(_ queue: QueueRecord) -> Bool {
        topology.hasMajority(of: queue.holders) { isOnline($0, for: queue) }
            || queue.membership?.isSettled == false && hasOnlineLeader(queue.group)
    }

    /// Whether this node knows a leader of the queue's group, and that leader is online.
    package func hasOnlineLeader(_ group: GroupID) -> Bool {
        leader(of: group).node.map { isUp($0) && !topology.isReplicaLost(ofQueue: group.rawValue, on: $0) } ?? false
    }
}
