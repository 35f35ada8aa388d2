package import Gateway
import Hummingbird

/// A channel in RabbitMQ's JSON.
package struct ChannelView: ResponseCodable, Sendable {
    package struct Connection: Codable, Hashable, Sendable {
        package var name: String
        /// The client's address.
        package var peer_host: String?
        package var peer_port: Int?
    }

    package var name: String
    package var number: Int
    package var node: String
    package var user: String
    package var vhost: String
    package var `protocol`: String
    package var state: String
    package var confirm: Bool
    package var transactional: Bool
    /// The publishes in the channel's open transaction.
    package var messages_uncommitted: Int?
    package var acks_uncommitted: Int?
    /// A copy of `user`.
    package var user_who_performed_action: String?
    /// Consumers are listed only in the response about a single channel.
    package var consumer_details: [ConsumerView]?
    package var prefetch_count: Int
    package var consumer_count: Int
    package var messages_unacknowledged: Int
    package var messages_unconfirmed: Int
    /// Messages since the channel was opened.
    package var message_stats: [String: UInt64]
    package var connection_details: Connection

    package init(_ snapshot: ChannelSnapshot, node: String) {
        let client = snapshot.client
        name = "\(client.connectionName) (\(snapshot.number))"
        number = Int(snapshot.number)
        self.node = node
        user = client.user
        vhost = client.vhost
        self.protocol = client.protocolName
        confirm = snapshot.isConfirming
        prefetch_count = Int(snapshot.prefetch)
        consumer_count = snapshot.consumers
        messages_unacknowledged = snapshot.unacknowledged
        messages_unconfirmed = snapshot.unconfirmed
        state = snapshot.state
        transactional = snapshot.uncommitted != nil
        messages_uncommitted = snapshot.uncommitted?.messages ?? 0
        acks_uncommitted = snapshot.uncommitted?.acknowledgements ?? 0
        user_who_performed_action = client.user
        message_stats = Dictionary(
            uniqueKeysWithValues: MessageStatistic.ofClients.map { ($0.name, $0.count(snapshot.traffic)) })
        connection_details = Connection(
            name: client.connectionName, peer_host: client.peerHost, peer_port: client.peerPort)
    }
}
