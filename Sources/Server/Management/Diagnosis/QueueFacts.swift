package import History

/// What is known of a queue at one moment, as far as it tells why messages pile up or vanish. Times are seconds since
/// 1970, rates are messages a second.
package struct QueueFacts: Sendable {
    package struct Consumer: Sendable {
        package var held: Int
        /// 0 for no limit of its own.
        package var prefetch: Int
        /// Since when it holds messages and has answered none.
        package var quietSince: Int?
        /// Otherwise a message is settled when the socket has taken it.
        package var acknowledges: Bool

        package init(held: Int, prefetch: Int, quietSince: Int?, acknowledges: Bool = true) {
            self.acknowledges = acknowledges
            self.held = held
            self.prefetch = prefetch
            self.quietSince = quietSince
        }
    }

    /// A limit of the queue.
    package struct Limit: Sendable {
        package var value: Int
        /// The policy that sets it; nil for an argument, or the default.
        package var policy: String?

        package init(_ value: Int, policy: String? = nil) {
            self.value = value
            self.policy = policy
        }
    }

    /// An exchange that should feed the queue, and has lately found no queue for messages.
    package struct Loss: Sendable {
        package var exchange: String
        package var rate: Double
        package var since: Int
        package var lostKey: String?
        /// Those that the queue is bound to it with.
        package var keys: [String]
    }

    /// Dead letters that cannot be stored at present.
    struct Blockage: Codable, Sendable {
        var count: Int
        /// A queue that does not take its letters.
        var queue: String?
        /// A routing key that matches no queue.
        var key: String?
    }

    package struct Rates: Sendable {
        package var published = 0.0
        package var delivered = 0.0
        package var redelivered = 0.0
        package var acknowledged = 0.0
        /// By how much the messages that wait become more, or fewer.
        package var ready = 0.0
    }

    package var now: Int
    package var members = 1
    /// Members that are not heard, and since when.
    package var down: [(node: String, since: Int?)] = []
    /// The name of the node that makes the diagnosis, if it cannot reach a majority of the cluster.
    package var minorityNode: String?
    /// The nodes whose replicas were in data directories that have been replaced.
    package var lostReplicas: [String] = []
    package var hasLeader = true
    /// Of all nodes: `resource` is `disk` or `memory`.
    package var alarms: [(node: String, resource: String, since: Int?)] = []

    package var ready = 0
    package var unacknowledged = 0
    package var delayed = 0
    /// Of the entries that hold its messages: at least those of their bodies.
    package var bytes = 0
    /// On their way to a dead letter exchange, or set aside where there is none.
    package var deadLetters = 0
    var blockedLetters: Blockage?
    package var rates = Rates()
    /// As the queue counts them; those of a node that does not answer are not in `consumers`.
    package var consumerCount = 0
    package var consumers: [Consumer] = []

    /// For a stream, the lag of each active consumer in messages; nil for a queue.
    package var consumerLags: [UInt64]?
    /// The number of messages that a replica of the stream or history lacks, by its node.
    package var incompleteReplicas: [String: UInt64] = [:]
    /// The limits of a stream's retention, each with the policy that sets it.
    package var retention: [String] = []

    package var maxLength: Limit?
    package var maxLengthBytes: Limit?
    package var messageTTL: Limit?
    package var deliveryLimit: Limit?
    /// A full queue refuses what is published, and drops nothing.
    package var refusesWhenFull = false
    package var deadLetterExchange: String?
    /// There is no exchange of that name: dead letters are dropped.
    package var lacksDeadLetterExchange = false

    /// Its history, and up to when that goes; nil where there is none.
    package var history: (points: [Point], end: Int)?
    /// What left it without an acknowledgement since its node started; looked at where there is no history.
    package var removals = Readings()
    package var losses: [Loss] = []

    package init(now: Int) { self.now = now }
}
