package import AMQP
package import Primitives
package import QuorumQueue
import Topology

/// A client's connection, for management.
package struct ConnectionSnapshot: Sendable {
    /// Unique on its node in its incarnation.
    package var id: UInt64
    /// As RabbitMQ names it: `127.0.0.1:40000 -> 127.0.0.1:5672`.
    package var name: String
    /// What the client speaks, as its adapter calls it: `AMQP 0-9-1`.
    package var protocolName = ""
    /// The client's address.
    package var peerHost: String
    /// The client's port.
    package var peerPort: Int
    /// The address that the client connected to.
    package var host: String
    /// The port that the client connected to.
    package var port: Int
    /// The user that logged in.
    package var user: String
    /// The virtual host.
    package var vhost: String
    /// `starting`, `running`, `blocked` by an alarm, `closing`.
    package var state: String
    /// Channels open.
    package var channels: Int
    /// Negotiated, in bytes.
    package var frameMax: UInt32
    /// Negotiated.
    package var channelMax: UInt16
    /// Seconds.
    package var heartbeat: UInt16
    /// What the client said of itself.
    package var clientProperties: FieldTable
    /// Whether the client speaks TLS.
    package var isEncrypted: Bool
    /// How the user logged in: `PLAIN` and so on.
    package var mechanism: String
    /// When the client connected.
    package var connectedAt: Instant
    /// Bytes from the client so far.
    package var receivedBytes: UInt64
    /// Bytes to the client so far.
    package var sentBytes: UInt64

    package init(
        id: UInt64, name: String, peerHost: String, peerPort: Int, host: String, port: Int, user: String, vhost: String,
        state: String, channels: Int, frameMax: UInt32, channelMax: UInt16, heartbeat: UInt16,
        clientProperties: FieldTable, isEncrypted: Bool = false, mechanism: String = "PLAIN",
        connectedAt: Instant = .zero, receivedBytes: UInt64 = 0, sentBytes: UInt64 = 0
    ) {
        self.id = id
        self.name = name
        self.peerHost = peerHost
        self.peerPort = peerPort
        self.host = host
        self.port = port
        self.user = user
        self.vhost = vhost
        self.state = state
        self.channels = channels
        self.frameMax = frameMax
        self.channelMax = channelMax
        self.heartbeat = heartbeat
        self.clientProperties = clientProperties
        self.isEncrypted = isEncrypted
        self.mechanism = mechanism
        self.connectedAt = connectedAt
        self.receivedBytes = receivedBytes
        self.sentBytes = sentBytes
    }
}

/// What went through a connection so far.
package struct ConnectionBytes: Sendable {
    package var endpoints: ConnectionEndpoints
    package var vhost: String
    package var received: UInt64
    package var sent: UInt64
}

/// A channel, for management.
package struct ChannelSnapshot: Sendable {
    /// The id of the connection it belongs to.
    package var connection: UInt64
    /// The name of the connection it belongs to.
    package var connectionName: String
    /// Its number in the connection.
    package var number: UInt16
    /// The user that logged in.
    package var user: String
    /// The virtual host.
    package var vhost: String
    /// In confirm mode.
    package var isConfirming: Bool
    /// Deliveries without acknowledgement per consumer; 0 leaves it to the queue.
    package var prefetch: UInt32
    /// Consumers attached.
    package var consumers: Int
    /// Deliveries without acknowledgement.
    package var unacknowledged: Int
    /// Publishes without confirm.
    package var unconfirmed: Int
    /// Messages since the channel was opened.
    package var traffic = MessageTraffic()
    /// What its transaction holds back; nil outside of transaction mode.
    package var uncommitted: (messages: Int, acknowledgements: Int)?
    /// `running`, `flow` while its publishes wait for their queues, or `closing`.
    package var state = "running"
    /// The client's address.
    package var peerHost = ""
    /// The client's port.
    package var peerPort = 0

    package init(
        connection: UInt64, connectionName: String, number: UInt16, user: String, vhost: String, isConfirming: Bool,
        prefetch: UInt32, consumers: Int, unacknowledged: Int, unconfirmed: Int
    ) {
        self.connection = connection
        self.connectionName = connectionName
        self.number = number
        self.user = user
        self.vhost = vhost
        self.isConfirming = isConfirming
        self.prefetch = prefetch
        self.consumers = consumers
        self.unacknowledged = unacknowledged
        self.unconfirmed = unconfirmed
    }
}

/// A consumer, for management.
package struct ConsumerSnapshot: Sendable {
    /// The name of the connection it belongs to.
    package var connectionName: String
    /// The number of its channel.
    package var channel: UInt16
    /// The consumer tag.
    package var tag: String
    /// The name of its queue.
    package var queue: String
    /// The virtual host.
    package var vhost: String
    /// Whose it is.
    package var user: String
    /// Whether deliveries have to be acknowledged.
    package var ackRequired: Bool
    /// Whether it is the only one by request.
    package var isExclusive: Bool
    /// Deliveries without acknowledgement per consumer; 0 leaves it to the queue.
    package var prefetch: UInt32
    /// As the client sent them.
    package var arguments = FieldTable()
    /// Milliseconds that it has to acknowledge a delivery; nil for ever.
    package var timeout: UInt64?
    /// Deliveries that it has not answered.
    package var unacknowledged = 0
    package var pace = ConsumerPace()
    /// Its name at a queue that serves one consumer at a time; nil at other queues.
    package var candidate: ConsumerID?
    /// It is a classic queue's, and holds as many messages as its prefetch count allows.
    package var isBlocked = false
    /// What its client calls the connection.
    package var connectionTitle: String?
    /// The client's address.
    package var peerHost = ""
    /// The client's port.
    package var peerPort = 0

    package init(
        connectionName: String, channel: UInt16, tag: String, queue: String, vhost: String, user: String,
        ackRequired: Bool, isExclusive: Bool, prefetch: UInt32
    ) {
        self.connectionName = connectionName
        self.channel = channel
        self.tag = tag
        self.queue = queue
        self.vhost = vhost
        self.user = user
        self.ackRequired = ackRequired
        self.isExclusive = isExclusive
        self.prefetch = prefetch
    }
}

/// How many clients an event loop serves, for management.
package struct ClientTotals: Sendable {
    /// Connections open.
    package var connections = 0
    /// Channels open.
    package var channels = 0
    /// Consumers attached.
    package var consumers = 0
    /// Channels that have published something.
    package var publishers = 0

    /// Nobody.
    package init() {}

    /// Of both.
    package static func + (a: ClientTotals, b: ClientTotals) -> ClientTotals {
        var sum = a
        sum.connections += b.connections
        sum.channels += b.channels
        sum.consumers += b.consumers
        sum.publishers += b.publishers
        return sum
    }
}

extension BrokerLoop {
    /// The clients here.
    package var clientTotals: ClientTotals {
        var totals = ClientTotals()
        totals.connections = connections.count
        totals.channels = channels.count
        for channel in channels.values {
            totals.consumers += channel.subscriptions.consumerCount
            if channel.publisher.publishedCount > 0 { totals.publishers += 1 }
        }
        return totals
    }

    /// Messages between clients and this broker since its start.
    package var traffic: MessageTraffic { channels.values.reduce(into: statistics.endedTraffic) { $0 += $1.traffic } }

    /// All connections, in order of their ids.
    package func connectionSnapshots() -> [ConnectionSnapshot] {
        connections.values.sorted { $0.id < $1.id }.map(\.snapshot)
    }

    /// The bytes of all connections so far.
    package func connectionBytes() -> [ConnectionBytes] {
        connections.values.map {
            ConnectionBytes(
                endpoints: $0.endpoints, vhost: $0.vhost, received: $0.receivedBytes, sent: $0.output.sentBytes)
        }
    }

    private var channelsInOrder: [GatewayChannel] { channels.values.sorted { $0.serial < $1.serial } }

    /// All channels, in the order in which they were opened.
    package func channelSnapshots() -> [ChannelSnapshot] { channelsInOrder.map(\.snapshot) }

    /// All consumers of the connections here.
    package func consumerSnapshots() -> [ConsumerSnapshot] {
        channelsInOrder.flatMap { channel in
            var consumers = channel.subscriptions.consumers.map(\.snapshot)
            if !consumers.isEmpty, case .string(let title)? = channel.connection.clientProperties["connection_name"] {
                for place in consumers.indices { consumers[place].connectionTitle = title }
            }
            return consumers
        }
    }
}

extension GatewayConnection {
    var snapshot: ConnectionSnapshot {
        var snapshot = ConnectionSnapshot(
            id: id, name: endpoints.name, peerHost: endpoints.peerHost, peerPort: endpoints.peerPort,
            host: endpoints.host, port: endpoints.port, user: user, vhost: vhost,
            state: isOpen ? (isAlarmed ? "blocked" : "running") : "starting", channels: isOpen ? 1 : 0, frameMax: 0,
            channelMax: 1, heartbeat: 0, clientProperties: clientProperties, isEncrypted: endpoints.isEncrypted,
            mechanism: mechanism, connectedAt: connectedAt, receivedBytes: receivedBytes, sentBytes: output.sentBytes)
        if phase == .closing { snapshot.state = "closing" }
        snapshot.protocolName =
            (endpoints.isWebSocket ? "Web " : "") + (adapter?.protocolName ?? clientProtocol.displayName)
        adapter?.describe(&snapshot)
        return snapshot
    }
}

extension GatewayChannel {
    fileprivate var snapshot: ChannelSnapshot {
        var snapshot = ChannelSnapshot(
            connection: connection.id, connectionName: connection.endpoints.name, number: number, user: access.user,
            vhost: access.vhost, isConfirming: publisher.mode == .confirming, prefetch: 0,
            consumers: subscriptions.consumerCount, unacknowledged: subscriptions.unacked.count,
            unconfirmed: publisher.unconfirmed)
        snapshot.traffic = traffic
        if let transaction {
            let settlements = transaction.settlements.reduce(0) { $0 + $1.run.numbers.count }
            snapshot.uncommitted = (publisher.held.messages.count, settlements)
        }
        if publisher.isWaiting { snapshot.state = "flow" }
        snapshot.peerHost = connection.endpoints.peerHost
        snapshot.peerPort = connection.endpoints.peerPort
        adapter?.describe(&snapshot)
        return snapshot
    }
}
