import Primitives
import QueueHost
import QuorumQueue

struct QueueMetric {
    let kind: Exposition.Kind
    /// The metric's name without a prefix such as `rabbitmq_`.
    let name: String
    let help: String
    let isLeaderOnly: Bool
    /// Set for a metric that is also exported while the queue has no leader.
    var length: (@Sendable (QueueLengths) -> Int)?
    let value: @Sendable (QueueMetricValues) -> Double

    /// Whether the replica's value is exported. A former leader leaves the lengths to the node that stands in.
    func covers(_ queue: QueueMetricValues, beside leaderless: LeaderlessQueues) -> Bool {
        guard isLeaderOnly else { return true }
        return queue.isLeader && (length == nil || !leaderless.groups.contains(queue.status.group))
    }

    private static func lengthGauge(_ name: String, _ help: String, _ length: @escaping @Sendable (QueueLengths) -> Int)
        -> QueueMetric
    {
        QueueMetric(
            kind: .gauge, name: name, help: help, isLeaderOnly: true, length: length,
            value: { Double(length(QueueLengths($0.status))) })
    }

    private static func leaderMetric(
        _ kind: Exposition.Kind, _ name: String, _ help: String, _ value: @escaping @Sendable (QueueMetricValues) -> Int
    ) -> QueueMetric {
        QueueMetric(kind: kind, name: name, help: help, isLeaderOnly: true, value: { Double(value($0)) })
    }

    private static func replicaGauge(
        _ name: String, _ help: String, _ value: @escaping @Sendable (QueueMetricValues) -> UInt64
    ) -> QueueMetric {
        QueueMetric(kind: .gauge, name: name, help: help, isLeaderOnly: false, value: { Double(value($0)) })
    }

    /// The message counts: RabbitMQ's family `queue_coarse_metrics`.
    static let depths = [
        lengthGauge("queue_messages_ready", "Messages ready to be delivered to consumers", \.ready),
        lengthGauge(
            "queue_messages_unacked", "Messages delivered to consumers but not yet acknowledged", \.unacknowledged),
        lengthGauge("queue_messages", "Sum of ready and unacknowledged messages") { $0.ready + $0.unacknowledged },
    ]

    /// RabbitMQ's family `queue_consumer_count`.
    static let consumers = [lengthGauge("queue_consumers", "Consumers on a queue", \.consumers)]

    /// The parts of RabbitMQ's families `queue_metrics` and `queue_delivery_metrics` that apply to Warren.
    static let details =
        [
            leaderMetric(.gauge, "queue_messages_bytes", "Size in bytes of the messages of a queue") {
                $0.streamBytes ?? $0.details?.messageBytes ?? 0
            },
            leaderMetric(.gauge, "queue_messages_ready_bytes", "Size in bytes of ready messages") {
                $0.streamBytes ?? $0.details?.contents.readyBytes ?? 0
            },
            leaderMetric(.gauge, "queue_messages_unacked_bytes", "Size in bytes of unacknowledged messages") {
                $0.details?.contents.unacknowledgedBytes ?? 0
            },
            leaderMetric(
                .gauge, "queue_messages_delayed", "Delayed messages that are not due yet", \.status.messagesDelayed),
            leaderMetric(
                .gauge, "queue_messages_dlx", "Messages that are waiting to be dead-lettered or are parked",
                \.status.messagesDead
            ),
            published(as: "queue_messages_published_total"),
            leaderMetric(.gauge, "queue_messages_persistent", "Ready and unacknowledged messages that are on disk") {
                let lengths = QueueLengths($0.status)
                return $0.isTransient ? 0 : lengths.ready + lengths.unacknowledged
            },
            leaderMetric(.gauge, "queue_messages_persistent_bytes", "Size in bytes of the messages that are on disk") {
                $0.isTransient ? 0 : $0.streamBytes ?? $0.details?.messageBytes ?? 0
            },
        ] + deliveries

    /// What `/metrics` sums over the queues.
    static let summable = depths + consumers + details + [published(as: "queue_exchange_messages_published_total")]

    /// `queue_consumer_utilisation` is RabbitMQ's older name for the same metric.
    static let capacity = ["queue_consumer_capacity", "queue_consumer_utilisation"].map { name in
        QueueMetric(
            kind: .gauge, name: name, help: "The share of time in which a queue's consumers can take a message",
            isLeaderOnly: true, value: { $0.details?.consumerCapacity ?? 0 })
    }

    /// RabbitMQ's family `queue_delivery_metrics`.
    static let deliveries = [
        counter("queue_get_ack_total", "Gets with manual acknowledgement", \.gets),
        counter("queue_get_total", "Gets with automatic acknowledgement", \.autoAckGets),
        counter("queue_get_empty_total", "Gets that found no message", \.emptyGets),
        counter("queue_messages_delivered_ack_total", "Deliveries with manual acknowledgement", \.toConsumers),
        counter("queue_messages_delivered_total", "Deliveries with automatic acknowledgement", \.toAutoAckConsumers),
        counter("queue_messages_redelivered_total", "Messages redelivered to consumers", \.redelivered),
        counter("queue_messages_acked_total", "Messages acknowledged by consumers", \.manuallyAcknowledged),
    ]

    static func published(as name: String) -> QueueMetric {
        counter(name, "Messages published to a queue", \.published)
    }

    private static func counter(_ name: String, _ help: String, _ value: @escaping @Sendable (QueueTraffic) -> UInt64)
        -> QueueMetric
    {
        leaderMetric(.counter, name, help) { Int(clamping: value($0.status.traffic)) }
    }

    /// Warren's family `work_queue_metrics`.
    static let work = [
        leaderMetric(.gauge, "queue_paused", "Queues that are paused") { $0.delivery?.isPaused == true ? 1 : 0 },
        leaderMetric(
            .gauge, "queue_limited", "Queues with ready messages that are at delivery-rate or max-unacknowledged"
        ) {
            guard let delivery = $0.delivery, !delivery.isPaused, $0.status.messagesReady > 0 else { return 0 }
            return delivery.isAtUnacknowledgedLimit || (delivery.isRateLimited && $0.status.consumers > 0) ? 1 : 0
        },
        leaderMetric(.gauge, "queue_groups", "Message groups with ready messages") { $0.delivery?.groups ?? 0 },
        leaderMetric(.gauge, "queue_groups_eligible", "Message groups whose next message may be delivered") {
            $0.delivery?.eligibleGroups ?? 0
        },
        leaderMetric(.gauge, "queue_groups_parked", "Message groups that a parked message holds") {
            $0.delivery?.parkedGroups ?? 0
        },
        leaderMetric(.gauge, "queue_messages_blocked", "Ready messages in groups that are not eligible") {
            $0.delivery?.blockedMessages ?? 0
        },
        leaderMetric(.gauge, "queue_deduplication_keys", "Deduplication keys that are taken or remembered", \.jobKeys),
    ]

    /// Part of `work_queue_metrics`. A queue without work-queue features exports it only while it is above 0.
    static let parked = [
        leaderMetric(.gauge, "queue_messages_parked", "Parked messages and blocked dead letters", \.parked)
    ]

    /// RabbitMQ's family `ra_metrics`, with the names since 4.2 and those before.
    static let raft = [
        replicaGauge("raft_term", "Current Raft term number") { $0.status.term.rawValue },
        replicaGauge("raft_commit_index", "Raft log commit index") { $0.status.commit.rawValue },
        replicaGauge("raft_last_index", "Raft log last index") { $0.status.lastIndex.rawValue },
        replicaGauge("raft_last_written_index", "Raft log last written index") { $0.status.durable.rawValue },
        replicaGauge("raft_last_applied", "Raft log last applied index") { $0.status.applied.rawValue },
        replicaGauge("raft_snapshot_index", "Raft log snapshot index") { $0.status.snapshot.rawValue },
        replicaGauge("raft_log_commit_index", "Raft log commit index") { $0.status.commit.rawValue },
        replicaGauge("raft_log_last_written_index", "Raft log last written index") { $0.status.durable.rawValue },
        replicaGauge("raft_log_last_applied_index", "Raft log last applied index") { $0.status.applied.rawValue },
        replicaGauge("raft_log_snapshot_index", "Raft log snapshot index") { $0.status.snapshot.rawValue },
    ]

    static let commitLatency = QueueMetric(
        kind: .gauge, name: "raft_commit_latency_seconds", help: "Time taken for a log entry to be committed",
        isLeaderOnly: true, value: { Double($0.status.commitTime.nanoseconds) / 1e9 })
}

extension Exposition {
    mutating func queues(
        _ metrics: [QueueMetric], of queues: [QueueMetricValues], and leaderless: LeaderlessQueues = LeaderlessQueues(),
        prefix: String
    ) {
        let labels = queues.map { Exposition.text(of: [("vhost", $0.vhost), ("queue", $0.name)]) }
        for metric in metrics {
            let covered = queues.indices.filter { metric.covers(queues[$0], beside: leaderless) }
            let samples = covered.map { (labels: labels[$0], value: metric.value(queues[$0])) }
            family(metric.kind, prefix + metric.name, metric.help, written: samples + leaderless.samples(of: metric))
        }
    }

    mutating func queueInfo(of queues: [QueueMetricValues], prefix: String) {
        let labels: [Labels] = queues.map {
            [
                ("vhost", $0.vhost), ("queue", $0.name), ("queue_type", $0.type.metricLabel),
                ("membership", $0.isLeader ? "leader" : $0.status.leader == nil ? "undefined" : "follower"),
            ]
        }
        family(.gauge, prefix + "queue_info", "Is 1 for each replica on this node", labels.map { ($0, 1) })
    }

    /// Samples for each queue that is paused or has message groups, delivery limits, job keys or parked messages.
    mutating func workQueues(among all: [QueueMetricValues]) {
        queues(QueueMetric.work, of: all.filter { $0.delivery != nil || $0.jobKeys > 0 }, prefix: "warren_")
        queues(QueueMetric.parked, of: all.filter { $0.delivery != nil || $0.parked > 0 }, prefix: "warren_")
    }
}
