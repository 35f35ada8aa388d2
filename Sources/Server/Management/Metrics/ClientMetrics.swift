import Gateway
import Primitives
import QuorumQueue

/// RabbitMQ's families for single channels and connections.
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
    }

    private static let levels: [Series<ChannelSnapshot>] = [
        Series("channel_consumers", "Consumers of a channel") { $0.consumers },
        Series("channel_messages_unacked", "Deliveries that are not acknowledged") { $0.unacknowledged },
        Series("channel_messages_unconfirmed", "Publishes that are not confirmed") { $0.unconfirmed },
        Series("channel_messages_uncommitted", "Publishes in an open transaction") { $0.uncommitted?.messages ?? 0 },
        Series("channel_acks_uncommitted", "Acknowledgements in an open transaction") {
            $0.uncommitted?.acknowledgements ?? 0
        },
        Series("consumer_prefetch", "Prefetch count of each consumer") { $0.prefetch },
    ]
    private static let publishes: [Series<ChannelSnapshot>] = [
        Series("channel_messages_published_total", "Messages published on a channel") { $0.traffic.received },
        Series("channel_messages_confirmed_total", "Publishes that were confirmed") { $0.traffic.confirmed },
        Series("channel_messages_unroutable_returned_total", "Unroutable messages returned") { $0.traffic.returned },
        Series("channel_messages_unroutable_dropped_total", "Unroutable messages dropped") { $0.traffic.dropped },
    ]
    private static let deliveries: [Series<ChannelSnapshot>] = [
        Series("channel_get_ack_total", "Gets with manual acknowledgement") { $0.traffic.deliveries.gets },
        Series("channel_get_total", "Gets with automatic acknowledgement") { $0.traffic.deliveries.autoAckGets },
        Series("channel_get_empty_total", "Gets that found no message") { $0.traffic.deliveries.emptyGets },
        Series("channel_messages_delivered_ack_total", "Deliveries with manual acknowledgement") {
            $0.traffic.deliveries.toConsumers
        },
        Series("channel_messages_delivered_total", "Deliveries with automatic acknowledgement") {
            $0.traffic.deliveries.toAutoAckConsumers
        },
        Series("channel_messages_redelivered_total", "Redeliveries") { $0.traffic.deliveries.redelivered },
        Series("channel_messages_acked_total", "Acknowledged deliveries") { $0.traffic.deliveries.acknowledged },
    ]
    private static let ofChannels = [
        "channel_metrics": levels, "channel_exchange_metrics": publishes, "channel_queue_metrics": deliveries,
    ]
    private static let ofConnections: [String: [Series<ConnectionSnapshot>]] = [
        "connection_coarse_metrics": [
            Series("connection_incoming_bytes_total", "Bytes received from a client") { $0.receivedBytes },
            Series("connection_outgoing_bytes_total", "Bytes sent to a client") { $0.sentBytes },
        ],
        "connection_metrics": [Series("connection_channels", "Channels of a connection") { $0.channels }],
    ]
    static let families: Set<String> = Set(ofChannels.keys).union(ofConnections.keys)
    /// Metrics need no login, so a label must not reveal a client's address.
    private static let salt = UInt64.random(in: .min ... .max)

    let view: NodeView
    let families: Set<String>

    func add(to metrics: inout Exposition, isWanted: (_ vhost: String) -> Bool) async throws {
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
                metrics.family(
                    series.name.hasSuffix("_total") ? .counter : .gauge, DetailedMetrics.prefix + series.name,
                    series.help,
                    labelled.map { ($0, series.value($1)) })
            }
        }
        if !families.isDisjoint(with: ClientMetrics.ofChannels.keys) {
            write(
                ClientMetrics.ofChannels,
                of: try await view.collect { $0.channelSnapshots(ClientFilter()) }.map { ($0.client, $0.number, $0) })
        }
        if !families.isDisjoint(with: ClientMetrics.ofConnections.keys) {
            write(
                ClientMetrics.ofConnections,
                of: try await view.collect { $0.connectionSnapshots(ClientFilter()) }.map { ($0.client, 0, $0) })
        }
    }
}
