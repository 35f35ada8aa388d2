import Gateway
import NodeRuntime
import QueueHost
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
    /// Only the leader looks, and only if asked.
    let details: QueueDetails?
    /// This replica of a stream or history; nil for other queues.
    let stream: StreamSummary?
    /// It has several members, and would lose its majority if one more failed.
    let isCritical: Bool

    /// The bytes of a stream's messages; nil for a queue.
    var streamBytes: Int? { stream.flatMap { $0.isHistory ? nil : Int(clamping: $0.dataBytes) } }

    /// Whether the bytes of messages are summed up, which takes a look at what each consumer holds.
    enum MessageSizes { case summed, leftOut }
}

extension NodeView {
    /// Of the queues with a replica here.
    func queueFigures(_ sizes: QueueFigures.MessageSizes = .summed) async throws -> [QueueFigures] {
        try await mapQueues { queue, broker in
            broker.withShard(of: queue.group) { shard in
                guard let status = shard.queues.status(of: queue.group) else { return nil }
                let isLeader = status.leader == shard.node
                return QueueFigures(
                    name: queue.name, vhost: queue.vhost, isTransient: queue.isTransient,
                    isLeader: isLeader, status: status,
                    details: isLeader && sizes == .summed
                        ? shard.queues.details(of: queue.group, readsHead: false) : nil,
                    stream: shard.queues.streamSummary(of: queue.group),
                    isCritical: status.members.count > 1
                        && status.members.count(where: broker.isUp) <= status.members.count / 2 + 1)
            }
        }
    }
}
