package import Primitives
package import Topology

/// The limits and names of a broker. The defaults are RabbitMQ's where it has the same limit.
package struct BrokerConfiguration: Sendable {
    /// The value of `frameMax` that stands for no limit.
    package static let unlimitedFrameMax: UInt32 = 1 << 30
    /// The value of `channelMax` that stands for no limit.
    package static let unlimitedChannelMax = UInt16.max
    /// `product` of the server properties.
    package static let product = "Warren"
    /// `version` of the server properties: `x.y.z`, since clients parse it to tell what a RabbitMQ server can do.
    package static let version = "4.3.0"
    /// Time a `queue.declare` waits for the leader's counts before it answers with zeros.
    static let countsTimeout = Interval.seconds(2)

    /// `cluster_name` of the server properties.
    package var clusterName = Topology.defaultClusterName
    /// Largest frame offered to clients, in bytes, all of it counted; at least 8,192.
    package var frameMax: UInt32 = 131_072
    /// Highest channel number offered to clients.
    package var channelMax: UInt16 = 2_047
    /// Heartbeat offered to clients, in seconds; 0 turns heartbeats off.
    package var heartbeatSeconds: UInt16 = 60
    /// Time from accepting a socket to `connection.open`.
    package var handshakeTimeout = Interval.seconds(10)
    /// Time a `connection.close` of ours waits for its answer before the socket is closed, and a socket that is to be
    /// closed for the client to read what is written.
    package var closeTimeout = Interval.seconds(5)
    /// Largest message body, in bytes; a larger one closes its channel with 406.
    package var maxMessageSize = 16 << 20
    /// Time that a consumer has to acknowledge a delivery, unless it or its queue says otherwise; zero for ever.
    package var consumerTimeout = Interval.seconds(30 * 60)
    /// Consumers that a channel may have; nil for any number.
    package var consumersPerChannel: Int?
    /// How clients log in.
    package var logins = LoginOptions()
    package var queueDefaults = QueueDefaults()
    /// Time a consume, get or purge waits for the queue's leader before its channel is closed with 541.
    package var operationTimeout = Interval.seconds(60)
    /// The bytes of a connection's frames that may wait behind pending operations. Beyond that, it is not read.
    package var deferredLimit = 1 << 20
    /// Bytes waiting for a socket above which auto-acknowledged deliveries to it are not settled any further.
    package var outputHighWater = 1 << 20
    /// Bytes written to a socket that did not keep up, from which on deliveries to it wait in their queues.
    package var backlogLimit = 16 << 20
    /// The most dead letters that one queue has under way.
    package var deadLetterWindow: UInt32 = 512
    /// Deliveries to a consumer without acknowledgements that are not yet written to its socket.
    package var autoAckWindow: UInt32 = 2_000
    /// Connections accepted at most, on all event loops of the node.
    package var connectionLimit = 20_000
    /// Whether a node in a minority closes and refuses client connections instead of blocking them.
    package var closesConnectionsInMinority = false
    /// Event loops of the node that serve clients; they share its memory.
    package var eventLoops = 1
    /// Memory and disk space at which publishers have to wait.
    package var resourceLimits = ResourceLimits()

    /// The settings of the AMQP 1.0 adapter.
    package var amqp10 = AMQP10Options()
    /// The settings of the STOMP adapter.
    package var stomp = STOMPOptions()
    package var mqtt = MQTTOptions()
    /// The type of each event loop's bridge; nil for a broker without MQTT.
    package var topicBridge: (any TopicBridge.Type)?
    /// The settings of the stream protocol.
    package var stream = StreamProtocolOptions()

    /// Where the exchange is that news of the cluster go to.
    package var eventVirtualHost = "/"

    /// How the server was compiled, which clients learn from its server properties. Nil leaves the property out.
    package var build: BuildKind?

    #if TEST_HOOKS
        /// `test.sabotage`: the delivery fault that the broker commits once.
        package var sabotage: SabotageKind?
    #endif

    /// The product and its release, for protocols that name the server in one string. The server adds the release.
    package var serverName = "Warren"

    /// The defaults.
    package init() {}
}

/// The properties of a new queue whose declaration leaves them out.
package struct QueueDefaults: Sendable {
    /// The queue's type, unless its virtual host has a default; nil if the operator has chosen none.
    package var type: QueueType?
    /// The number of replicas of a quorum queue.
    package var groupSize = 3
    /// `adaptive_batching`: whether a steady stream of publishes may wait longer, to form fewer batches.
    package var batchesAdaptively = true
}
