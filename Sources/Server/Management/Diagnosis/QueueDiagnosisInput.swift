package import History

/// The inputs of a queue's diagnosis. Times are seconds since 1970, and rates are messages per second.
package struct QueueDiagnosisInput: Sendable {
    package struct Consumer: Sendable {
        package var held: Int
        /// The consumer's own prefetch limit; 0 for none.
        package var prefetch: Int
        /// Since when the consumer has held messages without settling any.
        package var quietSince: Int?
        /// False for auto-ack, where a message is settled once it is written to the socket.
        package var acknowledges: Bool

        package init(held: Int, prefetch: Int, quietSince: Int?, acknowledges: Bool = true) {
            self.acknowledges = acknowledges
            self.held = held
            self.prefetch = prefetch
            self.quietSince = quietSince
        }
    }

    package struct Limit: Sendable {
        package var value: Int
        /// The policy that sets the limit; nil if it comes from a queue argument or the default.
        package var policy: String?

        package init(_ value: Int, policy: String? = nil) {
            self.value = value
            self.policy = policy
        }
    }

    /// An exchange that may be meant to feed the queue, and has recently had unroutable messages.
    package struct UnroutableTraffic: Sendable {
        package var exchange: String
        package var rate: Double
        package var since: Int
        package var unroutableKey: String?
        /// The routing keys of the queue's bindings to the exchange.
        package var keys: [String]
    }

    struct BlockedDeadLetters: Codable, Sendable {
        var count: Int
        /// A target queue that does not accept the dead letters.
        var queue: String?
        /// A routing key that matches no queue.
        var key: String?
        /// True if a full MQTT session has refused a dead letter.
        var mqtt: Bool?
    }

    package struct Rates: Sendable {
        package var published = 0.0
        package var delivered = 0.0
        package var redelivered = 0.0
        package var acknowledged = 0.0
        /// The net growth of the ready count; negative while the queue drains.
        package var ready = 0.0
    }

    /// The pause, the delivery limits, the message groups and the deduplication.
    package struct Work: Sendable {
        package var numbers = DeliveryStatistics()
        package var groupBy: String?
        package var groupSettings: [String] = []
        /// The longest and the blocked groups; empty if the leader was not asked or did not answer.
        package var groups: [MessageGroupInfo] = []
        package var jobs = DeduplicationInfo()
        /// Whether this is the delay queue, which forwards its messages when they expire.
        var isDelayQueue = false
    }

    package var now: Int
    package var members = 1
    /// The unreachable members, and when contact was lost.
    package var down: [(node: String, since: Int?)] = []
    /// The name of the node that makes the diagnosis, if it cannot reach a majority of the cluster.
    package var minorityNode: String?
    /// The nodes whose replicas were in data directories that have been replaced.
    package var lostReplicas: [String] = []
    package var hasLeader = true
    /// False if no replica has answered, so that the counts and rates say nothing.
    package var hasStatistics = true
    /// The alarms of all nodes. `resource` is `disk` or `memory`.
    package var alarms: [(node: String, resource: String, since: Int?)] = []

    package var ready = 0
    package var unacknowledged = 0
    package var delayed = 0
    /// The size of the log entries that hold the queue's messages, which is at least the size of the bodies.
    package var bytes = 0
    /// Messages that wait to be dead-lettered, or are parked because there is no dead-letter exchange.
    package var deadLetters = 0
    var blockedLetters: BlockedDeadLetters?
    package var rates = Rates()
    /// The queue's own consumer count. `consumers` lacks those on nodes that do not answer.
    package var consumerCount = 0
    package var consumers: [Consumer] = []
    package var work = Work()

    /// For a stream, the lag of each active consumer in messages; nil for a queue.
    package var consumerLags: [UInt64]?
    /// The number of messages that a replica of the stream or message history lacks, by its node.
    package var incompleteReplicas: [String: UInt64] = [:]
    /// The limits of a stream's retention, each with the policy that sets it.
    package var retention: [String] = []

    package var maxLength: Limit?
    package var maxLengthBytes: Limit?
    package var messageTTL: Limit?
    package var deliveryLimit: Limit?
    /// Whether a full queue rejects publishes instead of dropping its oldest messages.
    package var refusesWhenFull = false
    package var deadLetterExchange: String?
    /// Whether the configured dead-letter exchange is missing.
    package var lacksDeadLetterExchange = false
    package var deadLetterStrategy: String?

    /// The queue's metrics history and its end time, if available.
    package var history: (points: [Point], end: Int)?
    /// Messages removed without an ack since the queue's node started. Used only without a metrics history.
    package var removals = Readings()
    package var losses: [UnroutableTraffic] = []

    package init(now: Int) { self.now = now }
}
