import Gateway
import Primitives
import QuorumQueue

/// RabbitMQ's metric families for individual channels and connections.
struct ClientMetrics {
    private struct Series<Subject>: Sendable {
        let name: String
        let help: String
        let value: @Sendable (Subject) -> Double

        init(
            _ name: String, _ help: String,
            _ value: @escaping @Sendable (Subject) -> some BinaryInteger & SendableMetatype
        ) {
            self.name = name
            self.help = help
            self.value = { Double(value($0)) }
        }

        var kind: Exposition.Kind { name.hasSuffix("_total") ? .counter : .gauge }
    }

    private static let channelGauges: [Series<ChannelSnapshot>] = [
        Series("channel_consumers", "Consumers of a channel") { $0.consumers },
        Series("channel_messages_unacked", "Deliveries that are not acknowledged") { $0.unacknowledged },
        Series("channel_messages_unconfirmed", "Publishes that are not confirmed") { $0.unconfirmed },
        Series("channel_messages_uncommitted", "Publishes in an open transaction") { $0.uncommitted?.messages ?? 0 },
        Series("channel_acks_uncommitted", "Acknowledgements in an open transaction") {
            $0.uncommitted?.acknowledgements ?? 0
        },
        Series("consumer_prefetch", "Prefetch count of each consumer") { $0.prefetch },
    ]
    private static let publishes: [Series<MessageTraffic>] = [
        Series("channel_messages_published_total", "Messages published on a channel") { $0.received },
        Series("channel_messages_confirmed_total", "Publishes that were confirmed") { $0.confirmed },
        Series("channel_messages_unroutable_returned_total", "Unroutable messages returned") { $0.returned },
        Series("channel_messages_unroutable_dropped_total", "Unroutable messages dropped") { $0.dropped },
    ]
    private static let deliveries: [Series<MessageTraffic>] = [
        Series("channel_get_ack_total", "Gets with manual acknowledgement") { $0.deliveries.gets },
        Series("channel_get_total", "Gets with automatic acknowledgement") { $0.deliveries.autoAckGets },
        Series("channel_get_empty_total", "Gets that found no message") { $0.deliveries.emptyGets },
        Series("channel_messages_delivered_ack_total", "Deliveries with manual acknowledgement") {
            $0.deliveries.toConsumers
        },
        Series("channel_messages_delivered_total", "Deliveries with automatic acknowledgement") {
            $0.deliveries.toAutoAckConsumers
        },
        Series("channel_messages_redelivered_total", "Redeliveries") { $0.deliveries.redelivered },
        Series("channel_messages_acked_total", "Acknowledged deliveries") { $0.deliveries.acknowledged },
    ]
    private static let channelFamilies = [
        "channel_metrics": channelGauges, "channel_exchange_metrics": publishes.map(channelSeries),
        "channel_queue_metrics": deliveries.map(channelSeries),
    ]
    private static let connectionBytes: [Series<ConnectionSnapshot>] = [
        Series("connection_incoming_bytes_total", "Bytes received from a client") { $0.receivedBytes },
        Series("connection_outgoing_bytes_total", "Bytes sent to a client") { $0.sentBytes },
    ]
    private static let connectionChannels = Series<ConnectionSnapshot>(
        "connection_channels", "Channels of a connection"
    ) {
        $0.channels
    }
    private static let connectionFamilies = [
        "connection_coarse_metrics": connectionBytes, "connection_metrics": [connectionChannels],
    ]
    static let families: Set<String> = Set(channelFamilies.keys).union(connectionFamilies.keys)
    /// Metrics may need no login, so a label must not reveal a client's address.
    private static let salt = UInt64.random(in: .min ... .max)

    let view: NodeView
    let families: Set<String>
    var prefix = DetailedMetrics.prefix

    private static func channelSeries(_ series: Series<MessageTraffic>) -> Series<ChannelSnapshot> {
        Series(series.name, series.help) { UInt64(series.value($0.traffic)) }
    }

    /// The node's counters include closed channels, so that an alert sees the traffic of short-lived channels.
    static func addTotals(of node: NodeMetricValues, to metrics: inout Exposition) {
        for series in publishes + deliveries {
            let sum = node.protocols.reduce(0) { $0 + series.value($1.traffic) }
            metrics.family(series.kind, "rabbitmq_" + series.name, series.help, sum)
        }
        for series in channelGauges {
            metrics.family(series.kind, "rabbitmq_" + series.name, series.help, series.value(node.sums.channels))
        }
        let connections = [Double(node.sums.receivedBytes), Double(node.sums.sentBytes), Double(node.clients.channels)]
        for (series, sum) in zip(connectionBytes + [connectionChannels], connections) {
            metrics.family(series.kind, "rabbitmq_" + series.name, series.help, sum)
        }
    }

    /// Every publish goes to one exchange, so the sums over the exchanges are those over the channels.
    static func addExchangeTotals(of node: NodeMetricValues, to metrics: inout Exposition) {
        for series in publishes {
            let sum = node.protocols.reduce(0) { $0 + series.value($1.traffic) }
            metrics.family(.counter, series.name.replacing("channel_", with: "rabbitmq_exchange_"), series.help, sum)
        }
    }

    func add(to metrics: inout Exposition, isWanted: (_ vhost: String) -> Bool = { _ in true }) async throws {
        func write<Subject>(_ all: [String: [Series<Subject>]], of subjects: [(ClientIdentity, UInt16, Subject)]) {
            let labelled = subjects.filter { isWanted($0.0.vhost) }.map { client, number, subject in
                let id = Bytes(client.connectionName).withUnsafeBytes {
                    JobKey(hashing: $0, seed: ClientMetrics.salt).low
                }
                let labels: Exposition.Labels = [
                    ("channel", "\(String(id, radix: 16)).\(number)"), ("vhost", client.vhost),
                ]
                return (labels, subject)
            }
            for series in families.sorted().flatMap({ all[$0] ?? [] }) {
                metrics.family(series.kind, prefix + series.name, series.help, labelled.map { ($0, series.value($1)) })
            }
        }
        if !families.isDisjoint(with: ClientMetrics.channelFamilies.keys) {
            write(
                ClientMetrics.channelFamilies,
                of: try await view.collect { $0.channelSnapshots(ClientFilter()) }.map { ($0.client, $0.number, $0) })
        }
        if !families.isDisjoint(with: ClientMetrics.connectionFamilies.keys) {
            write(
                ClientMetrics.connectionFamilies,
                of: try await view.collect { $0.connectionSnapshots(ClientFilter()) }.map { ($0.client, 0, $0) })
        }
    }
}
