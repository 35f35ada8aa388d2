import Gateway
import GatewayHost
import NodeRuntime
import Primitives
import QueueHost
import Replication
import Topology

struct QueueMetricValues: Sendable {
    let name: String
    let vhost: String
    let type: QueueType
    let isTransient: Bool
    /// Only the leader exports replicated state, so that a sum over the nodes counts it once.
    let isLeader: Bool
    let status: GroupStatus
    /// Message sizes are collected only on the leader, and only on request.
    let details: QueueDetails?
    /// The state of this replica of a stream or message history; nil for other queues.
    let stream: StreamSummary?
    /// Whether the queue has several members and would lose its majority if one more failed.
    let isCritical: Bool
    /// Nil unless the queue is paused or has message groups or delivery limits.
    let delivery: DeliveryStatistics?
    /// Parked messages and blocked dead letters; 0 on a follower.
    let parked: Int
    let jobKeys: Int

    /// The bytes of a stream's messages; nil for a queue.
    var streamBytes: Int? { stream.flatMap { $0.isHistory ? nil : Int(clamping: $0.dataBytes) } }

    /// Whether to sum the message sizes, which requires visiting each consumer's unacknowledged messages.
    enum MessageSizes { case summed, leftOut }
}

extension NodeView {
    /// The statistics of the queues with a replica on this node that `isWanted` selects by virtual host and name.
    func queueMetricValues(
        _ sizes: QueueMetricValues.MessageSizes = .summed, isWanted: (String, String) -> Bool = { _, _ in true }
    ) async throws -> [QueueMetricValues] {
        var result: [QueueMetricValues] = []
        try await forEachQueueBatch { result += try await values(of: $0.filter { isWanted($0.vhost, $0.name) }, sizes) }
        return result
    }

    func queueTotals(leaderless: LeaderlessQueues) async throws -> QueueTotals {
        var totals = QueueTotals(leaderless: leaderless)
        try await forEachQueueBatch { totals.add(try await values(of: $0, .summed)) }
        return totals
    }

    private func values(of queues: [QueueRecord], _ sizes: QueueMetricValues.MessageSizes) async throws
        -> [QueueMetricValues]
    {
        try await mapInTimeSlices(queues) { queue, broker -> QueueMetricValues? in
            broker.withShard(of: queue.group) { shard in
                guard let status = shard.queues.status(of: queue.group) else { return nil }
                let isLeader = status.leader == shard.node
                return QueueMetricValues(
                    name: queue.name, vhost: queue.vhost, type: queue.type, isTransient: queue.isTransient,
                    isLeader: isLeader, status: status,
                    details: isLeader && sizes == .summed
                        ? shard.queues.details(of: queue.group, readsHead: false) : nil,
                    stream: shard.queues.streamSummary(of: queue.group),
                    isCritical: queue.members.count > 1
                        && queue.holders.count { broker.isOnline($0, for: queue) } <= majority(of: queue.holders.count),
                    delivery: DeliveryStatistics(shard.queues.deliveryStatus(of: queue.group), broker),
                    parked: isLeader ? shard.queues.parkedMessages(of: queue.group) : 0,
                    jobKeys: shard.queues.jobKeyCount(of: queue.group))
            }
        }.compactMap { $0 }
    }
}
