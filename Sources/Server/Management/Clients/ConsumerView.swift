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
        /// The client's address; nil from an older release.
        package var peer_host: String?
        package var peer_port: Int?
        /// What the client calls its connection.
        package var user_provided_name: String?
    }

    /// How far a consumer has read a stream.
    package struct Stream: Codable, Sendable {
        package var next_offset: UInt64
        package var offset_lag: UInt64
        package var consumed: UInt64
        /// These three are set only for the stream protocol.
        package var subscription_id: UInt8?
        package var credits: Int?
        package var properties: [String: String]?
    }

    package var consumer_tag: String
    package var queue: Queue
    package var channel_details: Channel
    /// The connection's protocol; nil from an older release.
    package var `protocol`: String?
    package var ack_required: Bool
    package var exclusive: Bool
    package var prefetch_count: Int
    /// False while it waits for a single active consumer to go.
    package var active: Bool
    /// `up`, `blocked` by its prefetch count at a classic queue, `single_active` or `waiting`.
    package var activity_status: String
    /// Its name at a queue with a single active consumer. Tags need not be unique there.
    package var consumer_id: String?
    /// Nil from an older release.
    package var arguments: JSON?
    /// Milliseconds that it has to acknowledge a delivery, 0 for ever; nil from an older release.
    package var consumer_timeout: UInt64?
    /// Nil from an older release, as the next.
    package var messages_unacknowledged: Int?
    /// Acknowledgements a second.
    package var ack_rate: Double?
    /// Since when it holds messages and has answered none, in milliseconds since 1970.
    package var quiet_since: UInt64?
    /// Set if it reads a stream, or the history of a queue.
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
        ack_rate = (snapshot.pace.rate * 10).rounded() / 10
        ack_required = snapshot.ackRequired
        exclusive = snapshot.isExclusive
        prefetch_count = Int(snapshot.prefetch)
        arguments = JSON(snapshot.arguments)
        consumer_timeout = snapshot.timeout ?? 0
        consumer_id = snapshot.candidate?.text
        active = consumer_id == nil
        activity_status = consumer_id != nil ? "waiting" : snapshot.isBlocked ? "blocked" : "up"
        guard let reading = snapshot.stream else { return }
        (active, activity_status) = (reading.activity != .waiting, reading.activity.rawValue)
        stream = Stream(
            next_offset: reading.nextOffset, offset_lag: reading.lag, consumed: reading.consumed,
            subscription_id: reading.subscription?.id, credits: reading.subscription?.credits,
            properties: reading.subscription.map { _ in
                Dictionary(reading.properties.map { ($0.name, $0.value) }) { $1 }
            })
    }

    /// - Parameter id: the single active consumer of its queue.
    package func marked(active id: String?) -> ConsumerView {
        guard id != nil, id == consumer_id else { return self }
        var view = self
        (view.active, view.activity_status) = (true, "single_active")
        return view
    }
}

extension ConsumerView.Queue {
    init(_ snapshot: ConsumerSnapshot) { self.init(name: snapshot.queue, vhost: snapshot.client.vhost) }
}
