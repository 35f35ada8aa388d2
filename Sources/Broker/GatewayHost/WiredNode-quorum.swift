import Gateway
import NodeTypes
package import Primitives
import Replication
package import Topology

/// The `state` of a queue in the HTTP API.
package enum QueueAvailability: String {
    case running
    case down
    case minority
}

extension WiredNode {
    package func state(of queue: QueueRecord) -> QueueAvailability {
        guard queue.isTransient || hasQuorum(queue) else { return .minority }
        return knownLeader(of: queue) == nil ? .down : .running
    }

    /// The confirmed leader, never a guess. Nil without a quorum, because an idle leader may not have noticed its loss.
    package func knownLeader(of queue: QueueRecord) -> NodeID? {
        let reportedLeader = leader(of: queue.group)
        // An idle replica may not have been told yet that its leader has failed.
        guard let node = reportedLeader.node, isServing(node) else { return nil }
        return queue.isTransient || reportedLeader.term > .zero && hasQuorum(queue) ? node : nil
    }

    package func knownLeader(of group: GroupID) -> NodeID? { topology.queue(group: group).flatMap(knownLeader(of:)) }

    private func isServing(_ node: NodeID) -> Bool { shard.states[node] == .serving }

    /// Whether a node is serving, and has the data of its replica of the queue.
    package func isOnline(_ node: NodeID, for queue: QueueRecord) -> Bool {
        isServing(node) && !topology.isReplicaLost(ofQueue: queue.id, on: node)
            && queue.membership?.replicas.contains { $0.node == node && $0.isJoining } != true
    }

    /// Whether a majority of the voters is online. During a membership change, an online leader is sufficient proof.
    package func hasQuorum(_ queue: QueueRecord) -> Bool {
        topology.hasMajority(of: queue.holders) { isOnline($0, for: queue) }
            || queue.membership?.isSettled == false && hasOnlineLeader(queue.group)
    }

    private func hasOnlineLeader(_ group: GroupID) -> Bool {
        leader(of: group).node.map { isServing($0) && !topology.isReplicaLost(ofQueue: group.rawValue, on: $0) }
            ?? false
    }
}
