import AMQP
import Foundation
import Gateway
import GatewayHost
import ManagementFormat
import Messages
import NodeRuntime
import Primitives
import QueueHost
import QuorumQueue
import Replication
import Topology

/// The queue statistics that only nodes with a replica know.
struct QueueStatistics: Codable, Sendable {
    private static let timeFormat = Date.ISO8601FormatStyle(includingFractionalSeconds: true)

    var group: UInt64
    var messages_ready: Int
    var messages_unacknowledged: Int
    var messages_delayed: Int
    var messages_dlx: Int
    var blocked_letters: QueueDiagnosisInput.BlockedDeadLetters?
    var message_bytes: Int
    var message_bytes_ready: Int?
    var message_bytes_unacknowledged: Int?
    var consumers: Int
    var consumer_capacity: Double?
    var active_tag: String?
    var active_id: String?
    var exclusive_tag: String?
    var delivery_limit: Int?
    var head_message_timestamp: UInt64?
    var idle_since: String?
    var message_stats: JSON
    /// The growth of the ready count, in messages per second.
    var ready_rate: Double?
    var unacknowledged_rate: Double?
    /// The messages removed without an acknowledgement, by reason.
    var messages_ended: JSON?
    /// `stream` is set for a stream, and `history` for a queue that keeps a message history.
    var stream: StreamStatistics?
    var history: StreamStatistics?
    var delivery: DeliveryStatistics?
    var deduplication_keys: Int?
    /// True if the replica's node knows no leader, so that the queue may have changed without it.
    var is_stale: Bool?

    /// Returns nil if the queue has no replica on this node.
    init?(of group: GroupID, _ broker: NodeBroker) {
        let shardState = broker.withShard(of: group) {
            (
                $0.queues.status(of: group), $0.queues.details(of: group), $0.queues.deliveryStatus(of: group),
                $0.queues.jobKeyCount(of: group)
            )
        }
        guard case (let status?, let details?, let limits, let keys) = shardState else { return nil }
        if details.isReading { broker.setNeedsFlush(of: group) }
        self.group = group.rawValue
        if broker.knownLeader(of: group) == nil { is_stale = true }
        delivery = DeliveryStatistics(limits, broker)
        deduplication_keys = keys > 0 ? keys : nil
        messages_ready = status.messagesReady
        messages_unacknowledged = status.messagesUnacknowledged
        messages_delayed = status.messagesDelayed
        messages_dlx = status.messagesDead
        let blocked = details.contents.blockedLetters
        if blocked.count > 0 {
            blocked_letters = .init(
                count: blocked.count, queue: blocked.queue, key: blocked.routingKey,
                mqtt: blocked.hasFullSession ? true : nil)
        }
        message_bytes = details.messageBytes
        message_bytes_ready = details.contents.readyBytes
        if let summary = details.stream, summary.isHistory {
            history = StreamStatistics(summary)
        } else if let summary = details.stream {
            stream = StreamStatistics(summary)
            message_bytes = Int(clamping: summary.dataBytes)
            message_bytes_ready = message_bytes
        }
        message_bytes_unacknowledged = details.contents.unacknowledgedBytes
        consumers = status.consumers
        consumer_capacity = (details.consumerCapacity * 1_000).rounded() / 1_000
        active_tag = details.contents.active?.tag
        active_id = details.contents.active?.id.text
        exclusive_tag = details.contents.exclusiveTag
        delivery_limit = status.deliveryLimit
        head_message_timestamp = details.head?.withUnsafeBytes { head in
            (try? MessageView(head))?.decodedProperties?.timestamp
        }
        idle_since = details.idleSince.map { moment in
            let milliseconds = broker.clusterMilliseconds(at: max(moment, broker.replication.startedAt), WallClock())
            let date = Date(timeIntervalSince1970: Double(milliseconds) / 1_000)
            return QueueStatistics.timeFormat.format(date).dropLast() + "+00:00"
        }
        let traffic = status.traffic
        let rates = status.rates
        ready_rate = rates.ready
        unacknowledged_rate = rates.unacknowledged
        messages_ended = JSON(traffic.removals)
        message_stats = JSON(
            statistics: MessageStatistic.ofQueues.map { ($0.name, $0.count(traffic), rates.of($0.count)) }
                + [("settle", traffic.acknowledged, rates.of(\.acknowledged))])
    }
}

extension NodeBroker {
    /// Returns nil if the queue has no replica on this node.
    func status(of group: GroupID) -> GroupStatus? { withShard(of: group) { $0.queues.status(of: group) } }
}

extension ConsumerID {
    /// The consumer's ID as text, which is the same on all nodes.
    var text: String { "\(session)/\(number)" }
}

extension JSON {
    /// Counts the messages removed without an acknowledgement, by reason. `dropped` says how many of the expired,
    /// rejected and over-limit ones were discarded instead of dead-lettered.
    fileprivate init(_ removals: RemovalCounts) {
        func count(_ reason: DeathReason) -> JSON {
            .integer(Int64(clamping: removals.dropped[reason] + removals.deadLettered[reason]))
        }
        let dropped = DeathReason.allCases.reduce(0) { $0 + removals.dropped[$1] }
        var counts: [String: JSON] = [
            "expired": count(.expired), "rejected": count(.rejected), "maxlen": count(.maxlen),
            "delivery_limit": count(.deliveryLimit), "dropped": .integer(Int64(clamping: dropped)),
            "purged": .integer(Int64(clamping: removals.purged)),
        ]
        for kind in IntendedRemoval.allCases where kind.count(in: removals) > 0 {
            counts[kind.rawValue] = .integer(Int64(clamping: kind.count(in: removals)))
        }
        self = .object(counts)
    }
}

/// Asks a node for the statistics of the listed queues. It reports those that it leads or that have no leader.
struct QueuesRequest: NodeRequest {
    static let name = "queues"

    var groups: [UInt64]
    var visitsManyQueues: Bool { groups.count >= ScanLanes.minQueueCount }

    func answer(_ view: NodeView) async throws -> [QueueStatistics] {
        try await view.mapInTimeSlices(groups) { group, broker -> QueueStatistics? in
            guard let queue = broker.topology.queue(group: GroupID(group)),
                let status = broker.statusOfFilledReplica(of: queue),
                status.leader == broker.nodeID || broker.knownLeader(of: queue) == nil
            else { return nil }
            return QueueStatistics(of: queue.group, broker)
        }.compactMap(\.self)
    }
}
