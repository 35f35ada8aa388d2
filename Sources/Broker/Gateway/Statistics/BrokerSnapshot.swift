package import AMQP
package import Primitives
package import QuorumQueue

package struct ConnectionSnapshot: Sendable {
    package var client: ClientIdentity
    package var host = ""
    package var port = 0
    /// `starting`, `running`, `blocked` by an alarm, or `closing`.
    package var state = "running"
    package var channels = 1
    /// The negotiated limit in bytes; 0 if the protocol has none.
    package var frameMax: UInt32 = 0
    package var channelMax: UInt16 = 1
    /// In seconds.
    package var heartbeat: UInt16 = 0
    package var clientProperties = FieldTable()
    package var isEncrypted = false
    /// How the user logged in, such as `PLAIN`.
    package var mechanism = "PLAIN"
    package var connectedAt = Instant.zero
    package var receivedBytes: UInt64 = 0
    package var sentBytes: UInt64 = 0
    package var mqtt: MQTTClientSnapshot?

    package init(client: ClientIdentity) { self.client = client }
}

package struct MQTTClientSnapshot: Hashable, Sendable {
    package var clientID = ""
    package var isPersistent = false
    package var subscriptions = 0
    /// The messages that have been sent and not acknowledged, and those that wait on this node.
    package var unacknowledged = 0
    package var waiting = 0
    /// The messages that were dropped because the client did not keep up.
    package var dropped: UInt64 = 0

    package init() {}
}

package struct ConnectionBytes: Sendable {
    package var endpoints: ConnectionEndpoints
    package var vhost: String
    package var received: UInt64
    package var sent: UInt64
}

package struct ChannelSnapshot: Sendable {
    package var client: ClientIdentity
    package var number: UInt16
    package var isConfirming = false
    /// The most unacknowledged deliveries for each consumer; 0 leaves the limit to the queue.
    package var prefetch: UInt32 = 0
    package var consumers = 0
    package var unacknowledged = 0
    package var unconfirmed = 0
    /// The messages since the channel was opened.
    package var traffic = MessageTraffic()
    /// The uncommitted work of the channel's transaction; nil outside transaction mode.
    package var uncommitted: (messages: Int, acknowledgements: Int)?
    /// `running`, `flow` while its publishes wait for their queues, or `closing`.
    package var state = "running"

    package init(client: ClientIdentity, number: UInt16) {
        self.client = client
        self.number = number
    }
}

package struct ConsumerSnapshot: Sendable {
    package var client: ClientIdentity
    package var channel: UInt16
    package var tag: String
    package var queue: String
    package var ackRequired = true
    package var isExclusive = false
    /// The most unacknowledged deliveries; 0 leaves the limit to the queue.
    package var prefetch: UInt32 = 0
    package var arguments = FieldTable()
    /// The acknowledgement timeout in milliseconds; nil for no limit.
    package var timeout: UInt64?
    package var unacknowledged = 0
    package var ackRate = ConsumerRate()
    /// The ID by which its queue knows the consumer; nil at a stream.
    package var id: ConsumerID?
    /// The consumer's ID at a queue with a single active consumer; nil at other queues.
    package var candidate: ConsumerID?
    /// Whether the consumer reads from a classic queue and has reached its prefetch limit.
    package var isBlocked = false
    /// Set if it reads a stream, or the history of a queue.
    package var stream: StreamConsumerSnapshot?

    package init(client: ClientIdentity, channel: UInt16, tag: String, queue: String) {
        self.client = client
        self.channel = channel
        self.tag = tag
        self.queue = queue
    }
}

package struct ClientTotals: Sendable {
    package var connections = 0
    package var channels = 0
    package var consumers = 0
    /// The number of channels that have published a message.
    package var publishers = 0

    package init() {}

    package static func + (a: ClientTotals, b: ClientTotals) -> ClientTotals {
        var sum = a
        sum.connections += b.connections
        sum.channels += b.channels
        sum.consumers += b.consumers
        sum.publishers += b.publishers
        return sum
    }
}
