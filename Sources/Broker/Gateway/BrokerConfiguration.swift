import NodeTypes
package import Primitives
package import Topology

/// The limits and names of a broker. The defaults are RabbitMQ's where it has the same limit.
package struct BrokerConfiguration: Sendable {
    package static let unlimitedFrameMax: UInt32 = 1 << 30
    package static let unlimitedChannelMax = UInt16.max
    /// `product` of the server properties.
    package static let product = "Warren"
    /// `version` of the server properties: `x.y.z`, since clients parse it to tell what a RabbitMQ server can do.
    package static let version = "4.3.0"

    package var clusterName = Topology.defaultClusterName
    /// The maximum frame size offered to clients, in bytes, including the framing; at least 8,192.
    package var frameMax: UInt32 = 131_072
    package var channelMax: UInt16 = 2_047
    /// Heartbeat offered to clients, in seconds; 0 turns heartbeats off.
    package var heartbeatSeconds: UInt16 = 60
    /// The time limit from accepting a socket to `connection.open`.
    package var handshakeTimeout = Interval.seconds(10)
    /// How long the broker waits for the reply to its `connection.close` before it closes the socket. It also limits
    /// how long a closing socket waits for the client to read the remaining output.
    package var closeTimeout = Interval.seconds(5)
    /// Largest message body, in bytes; a larger one closes its channel with 406.
    package var maxMessageSize = 16 << 20
    /// The acknowledgement timeout, unless the consumer or its queue sets one; zero for no limit.
    package var consumerTimeout: Interval {
        get { acknowledgementTimeout.value }
        set { acknowledgementTimeout = Defaulted(value: newValue, isConfigured: true) }
    }
    private(set) var acknowledgementTimeout = Defaulted(value: Interval.seconds(30 * 60), isConfigured: false)
    /// The maximum number of consumers on a channel; nil for no limit.
    package var consumersPerChannel: Int?
    package var logins = LoginOptions()
    package var queueDefaults = QueueDefaults()
    /// `cluster.failure_timeout`. It is added to the limits of requests, so that none fails in an ordinary failover.
    package var failureTimeout = Interval.zero
    /// How long a request waits for the leader of its queue or of the metadata before its channel is closed with 541.
    package var operationTimeout: Interval { .seconds(60) + failureTimeout }
    /// How long an ordinary `queue.declare` waits for the leader's counts before it answers with zeros.
    var countsTimeout: Interval { .seconds(2) + failureTimeout }
    /// How long a metadata change waits for the leases of the nodes that have not applied it.
    package var fenceTimeout: Interval { .seconds(10) + failureTimeout }
    /// How long a client waits for a resource of a silent node. The margin leaves time for an election, and for asking
    /// the other nodes whether they can reach that node.
    var takeoverTimeout: Interval { Takeover.delay + .seconds(2) + failureTimeout }
    /// The most bytes of a connection's frames that may wait for pending operations before reading is paused.
    package var deferredLimit = 1 << 20
    /// While a socket has more unsent bytes than this, its auto-acknowledged deliveries are not settled.
    package var outputHighWater = 1 << 20
    /// Once a slow socket has this many unsent bytes, further deliveries to it wait in their queues.
    package var backlogLimit = 16 << 20
    package var deadLetterWindow: UInt32 = 512
    /// The maximum number of deliveries to an auto-acknowledging consumer that its socket has not accepted yet.
    package var autoAckWindow: UInt32 = 2_000
    /// The maximum number of connections across all event loops of the node.
    package var connectionLimit = 20_000
    /// Whether a node in a minority closes and refuses client connections instead of blocking them.
    package var closesConnectionsInMinority = false
    /// The number of event loops that serve clients. They share the node's memory.
    package var eventLoops = 1
    /// The memory and disk space thresholds at which publishers are blocked.
    package var resourceLimits = ResourceLimits()

    package var amqp10 = AMQP10Options()
    package var stomp = STOMPOptions()
    package var mqtt = MQTTOptions()
    package var stream = StreamProtocolOptions()

    package var eventVirtualHost = "/"
    /// Whether users without the tag `monitoring` may subscribe to the events, which are about all virtual hosts.
    package var opensEventsToAll = false
    /// The prefetch count of a consumer whose client sets none; 0 for no limit.
    package var defaultPrefetch: UInt16 = 0

    /// How the server was compiled, which clients learn from its server properties. Nil leaves the property out.
    package var build: BuildKind?

    #if TEST_HOOKS
        /// `test.sabotage`: the delivery fault that the broker injects once.
        package var sabotage: SabotageKind?
    #endif

    /// The product and its release, for protocols that name the server in one string. The server adds the release.
    package var serverName = "Warren"

    package init() {}
}

/// The properties of a new queue whose declaration leaves them out.
package struct QueueDefaults: Sendable {
    /// The queue's type, unless its virtual host has a default; nil if the operator has chosen none.
    package var type: QueueType?
    package var groupSize = 3
    /// Whether a queue without a leader locator is led by the node with the fewest leaders, and not by its client's.
    package var balancesLeaders = false
}

/// A value that is either its default or was written in the configuration.
struct Defaulted<Value: Sendable>: Sendable {
    var value: Value
    var isConfigured: Bool
}
