package import Gateway
import Hummingbird
package import ManagementFormat
import Topology

/// A consumer in RabbitMQ's JSON.
package struct ConsumerView: ResponseCodable, Sendable {
    package struct Queue: Codable, Equatable, Sendable {
        package var name: String
        package var vhost: String

        package static func == (a: Queue, b: Queue) -> Bool {
            a.name.hasSameBytes(as: b.name) && a.vhost.hasSameBytes(as: b.vhost)
        }
    }

    package struct Channel: Codable, Hashable, Sendable {
        package var name: String
        package var number: Int
        package var connection_name: String
        package var node: String
        package var user: String?
        /// The client's address.
        package var peer_host: String?
        package var peer_port: Int?
        package var user_provided_name: String?
    }

    /// How far a consumer has read a stream.
    package struct Stream: Codable, Sendable {
        package var next_offset: UInt64
        package var offset_lag: UInt64
        package var consumed: UInt64
        /// The subscription ID, credits and properties are set only for the stream protocol.
        package var subscription_id: UInt8?
        package var credits: Int?
        package var properties: [String: String]?
    }

    package var consumer_tag: String
    package var queue: Queue
    package var channel_details: Channel
    package var `protocol`: String
    package var ack_required: Bool
    package var exclusive: Bool
    package var prefetch_count: Int
    /// False while the consumer waits to become the single active consumer.
    package var active: Bool
    /// `up`, `blocked` by its prefetch count at a classic queue, `single_active` or `waiting`.
    package var activity_status: String
    /// Identifies the consumer at a queue with a single active consumer, where tags need not be unique.
    package var consumer_id: String?
    package var arguments: JSON?
    /// The acknowledgement timeout in milliseconds, 0 for none.
    package var consumer_timeout: UInt64?
    package var messages_unacknowledged: Int?
    /// Acknowledgements per second.
    package var ack_rate: Double?
    /// Since when the consumer has held messages without settling any, in milliseconds since 1970.
    package var quiet_since: UInt64?
    /// The read position, if the consumer reads a stream or a queue's message history.
    package var stream: Stream?

    package init(_ snapshot: ConsumerSnapshot, node: String) {
        let client = snapshot.client
        consumer_tag = snapshot.tag
        self.protocol = client.protocolName
        queue = Queue(snapshot)
        channel_details = Channel(
            name: "\(client.connectionName) (\(snapshot.channel))", number: Int(snapshot.channel),
            connection_name: client.connectionName, node: node, user: client.user, peer_host: client.peerHost,
            peer_port: client.peerPort, user_provided_name: client.providedName)
        messages_unacknowledged = snapshot.unacknowledged
        ack_rate = (snapshot.ackRate.rate * 10).rounded() / 10
        ack_required = snapshot.ackRequired
        exclusive = snapshot.isExclusive
        prefetch_count = Int(snapshot.prefetch)
        arguments = JSON(snapshot.arguments)
        consumer_timeout = snapshot.timeout ?? 0
        consumer_id = snapshot.candidate?.text
        active = consumer_id == nil
        activity_status = consumer_id != nil ? "waiting" : snapshot.isBlocked ? "blocked" : "up"
        guard let readState = snapshot.stream else { return }
        active = readState.activity != .waiting
        activity_status = readState.activity.rawValue
        stream = Stream(
            next_offset: readState.nextOffset, offset_lag: readState.lag, consumed: readState.consumed,
            subscription_id: readState.subscription?.id, credits: readState.subscription?.credits,
            properties: readState.subscription.map { _ in
                Dictionary(readState.properties.map { ($0.name, $0.value) }) { $1 }
            })
    }

    /// Marks this consumer as active if `id`, its queue's single active consumer, is its own ID.
    package func marked(active id: String?) -> ConsumerView {
        guard id != nil, id == consumer_id else { return self }
        var view = self
        view.active = true
        view.activity_status = "single_active"
        return view
    }
}

extension ConsumerView.Queue {
    init(_ snapshot: ConsumerSnapshot) { self.init(name: snapshot.queue, vhost: snapshot.client.vhost) }
}
