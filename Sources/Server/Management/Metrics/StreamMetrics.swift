import Gateway
import GatewayHost
import Primitives
import QueueHost
import StreamLog
import Topology

/// The metrics of streams and of queues' message histories. Each node reports its own replicas and its own consumers.
struct StreamMetrics: Sendable {
    private struct Family {
        var kind = Exposition.Kind.gauge
        var name: String
        var help: String
        var samples: [(labels: Exposition.Labels, value: Double)]
    }

    private var replicas: [(labels: Exposition.Labels, isLeader: Bool, summary: StreamSummary)] = []
    private var consumersByStream: [(labels: Exposition.Labels, consumers: [StreamConsumerSnapshot])] = []

    /// Reports the replicas in `queues`. `isWanted` selects streams by virtual host and name.
    init(_ view: NodeView, _ queues: [QueueMetricValues], isWanted: (String, String) -> Bool = { _, _ in true })
        async throws
    {
        for queue in queues {
            guard let summary = queue.stream else { continue }
            replicas.append(([("vhost", queue.vhost), ("queue", queue.name)], queue.isLeader, summary))
        }
        let topology = try await view.read { $0.topology }
        for (group, consumers) in try await view.streamConsumers().sorted(by: { $0.key < $1.key }) {
            guard let queue = topology.queue(group: group), isWanted(queue.vhost, queue.name) else { continue }
            consumersByStream.append(([("vhost", queue.vhost), ("queue", queue.name)], consumers))
        }
    }

    /// Adds RabbitMQ's family `stream_consumer_metrics`, with one sample per stream.
    func addLags(to metrics: inout Exposition, prefix: String) { add([lag(prefix)], to: &metrics) }

    /// Adds the stream metrics of RabbitMQ's family `queue_metrics`, with one sample per stream.
    func addSegments(to metrics: inout Exposition, prefix: String) { add([segments(prefix)], to: &metrics) }

    /// Adds all metrics, with one sample per stream.
    func addAll(to metrics: inout Exposition) {
        add([lag("rabbitmq_"), segments("rabbitmq_")] + warrenFamilies, to: &metrics)
    }

    /// Adds all metrics, with one sample that aggregates all streams.
    func addTotals(to metrics: inout Exposition) {
        let lag = lag("rabbitmq_")
        metrics.family(lag.kind, lag.name, lag.help, lag.samples.map(\.value).max() ?? 0)
        for family in [segments("rabbitmq_")] + warrenFamilies {
            metrics.family(family.kind, family.name, family.help, family.samples.reduce(0) { $0 + $1.value })
        }
    }

    private func add(_ families: [Family], to metrics: inout Exposition) {
        for family in families { metrics.family(family.kind, family.name, family.help, family.samples) }
    }

    private func lag(_ prefix: String) -> Family {
        Family(
            name: prefix + "stream_consumer_max_offset_lag", help: "Highest consumer offset lag",
            samples: consumersByStream.map { ($0.labels, Double($0.consumers.activeLags.max() ?? 0)) })
    }

    /// The segment count is a gauge, because retention lowers it. RabbitMQ declares it as a counter.
    private func segments(_ prefix: String) -> Family {
        Family(
            name: prefix + "stream_segments", help: "Total number of stream segment files",
            samples: replicas.filter { $0.isLeader && !$0.summary.isHistory }.map {
                ($0.labels, Double($0.summary.segmentCount))
            })
    }

    /// The metrics that RabbitMQ does not have.
    private var warrenFamilies: [Family] {
        let leaders = replicas.filter(\.isLeader)
        return [
            Family(
                name: "warren_stream_consumers", help: "Consumers of streams and histories connected to this node",
                samples: consumersByStream.map { ($0.labels, Double($0.consumers.count)) }),
            Family(
                name: "warren_stream_disk_bytes", help: "Size of this node's files of streams and histories",
                samples: replicas.map { ($0.labels, Double($0.summary.diskBytes)) }),
            Family(
                name: "warren_stream_missing_messages",
                help: "Messages that this node's replicas of streams and histories have to fetch from other nodes",
                samples: replicas.map { ($0.labels, Double($0.summary.missing.count)) }),
            Family(
                kind: .counter, name: "warren_stream_duplicates_total",
                help: "Messages that a stream dropped because their publishing ID was not new",
                samples: leaders.filter { !$0.summary.isHistory }.map {
                    ($0.labels, Double($0.summary.duplicateCount))
                }),
            Family(
                name: "warren_queue_history_messages", help: "Acknowledged messages that a queue keeps for replay",
                samples: leaders.filter(\.summary.isHistory).map {
                    ($0.labels, Double($0.summary.status.recordCount))
                }),
        ]
    }
}
