import Gateway
import Replication
import Topology

/// What a node's replica of a queue knows, for metrics.
struct QueueFigures: Sendable {
    let name: String
    let vhost: String
    let isTransient: Bool
    /// Only the leader exports what all replicas have: sums over the nodes would count it three times.
    let isLeader: Bool
    let status: GroupStatus
    /// Of the log entries that hold messages which the queue still has; only the leader looks, and only if asked.
    let messageBytes: Int

    /// Whether the bytes of messages are summed up, which takes a look at each entry of the log.
    enum MessageSizes { case summed, leftOut }
}

extension NodeView {
    /// Of the queues with a replica here.
    func queueFigures(_ sizes: QueueFigures.MessageSizes = .summed) async throws -> [QueueFigures] {
        try await lookAtQueues { queue, broker in
            let shard = broker.replication.shard
            guard let status = shard.status(of: queue.group) else { return nil }
            let isLeader = status.leader == shard.node
            return QueueFigures(
                name: queue.name, vhost: queue.vhost, isTransient: queue.isTransient,
                isLeader: isLeader, status: status,
                messageBytes: isLeader && sizes == .summed ? shard.neededBytes(of: queue.group) : 0)
        }
    }
}
