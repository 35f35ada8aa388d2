/// The results of a ``MessageLedger`` at the end of a run. Its parts refer to each other by their indexes.
package struct MessageSummary: Codable, Sendable {
    package struct Queue: Codable, Sendable {
        package let vhost: String
        package let name: String
        /// Whether a client has declared it or has taken from it, which proves that it existed.
        package var hasExisted = false
        /// Whether it is exclusive, auto-delete or server-named.
        package var isTemporary = false
        package var isExclusive = false
        /// Whether it is temporary, and bound to get the broadcasts of an exchange.
        package var isSubscriber = false
        package var takesReplies = false
        /// Whether it has delivered a message whose sender waits for a reply.
        package var takesRequests = false
        package var hasDeadLetterExchange = false
        package var wasDeleted = false
        var routes: Set<Int> = []

        /// Includes redeliveries.
        package var delivered = 0
        /// The messages that reached a client more than once.
        package var repeated = 0
        package var acknowledged = 0
        package var autoAcknowledged = 0
        package var rejected = 0
        /// The removals that were taken back because a message came again. It may have been a second copy instead.
        package var undone = 0
        package var purged = 0
        package var deleted = 0

        /// When a client first subscribed or got a message.
        package var firstConsumed: Double?
        package var wasSubscribed = false
        var firstBody: Int?
        package var hasSeveralBodies = false
        package var lastConsumer: Int?
        var lastDelivery = 0.0
        /// When a client last removed a message.
        package var lastProgress: Double?
        /// The longest time that a finished job took, or that passed between two gets.
        var longestWait = 0.0
        /// How often the oldest unsettled message has reached a client.
        package var attempts = 0

        /// The seconds without progress that the queue's history does not explain.
        package var patience: Double { max(10, 1.5 * longestWait) }
    }

    /// An exchange and a routing key. Each publish is `confirmed`, `refused`, `returned`, or else unanswered.
    package struct Route: Codable, Sendable {
        package enum Purpose: String, Codable, Sendable {
            case job
            /// Meant for whoever listens now.
            case broadcast
            /// Meant for a caller's temporary queue, which may have gone.
            case reply
        }

        package let vhost: String
        package let exchange: String
        package let key: String
        package var purpose = Purpose.job
        /// The queues that are known to get its messages.
        package var queues: Set<Int> = []
        /// Whether the exchange routes by something other than the key.
        package var ignoresKey = false
        package var example = ""

        package var published = 0
        package var confirmed = 0
        package var refused = 0
        package var returned = 0
        /// The confirmed messages that repeated an `x-publishing-id`.
        package var deduplicated = 0
        package var firstDeliveries = 0
        package var lastPublish = 0.0
        /// By client: the messages that were confirmed, or that reached a node without confirms.
        package var accepted: [Int: Int] = [:]

        package var acceptedCount: Int { accepted.values.reduce(0, +) }
    }

    /// Something that one client did to the messages of one queue, and that may be a mistake.
    package struct Incident: Codable, Sendable {
        package enum Kind: String, Codable, Sendable {
            /// Published without confirms, and dropped by a fault.
            case unsent
            /// Taken with automatic acknowledgement, and dropped by a fault.
            case undelivered
            /// Dropped as duplicates, because they had the `x-publishing-id` of other messages.
            case renumbered
            case rejected
            /// Unsettled at the end. The example and the time are those of the oldest.
            case unsettled
            /// Unsettled for long, while later messages were settled.
            case skipped
            /// Delivered again, because the client left them unsettled without a fault.
            case repeated
            /// Given back again and again.
            case requeued
            /// Rejected into a loop of dead letters again and again.
            case circling
            /// Published again by their worker whenever it gets them.
            case republished
            /// Purged, or deleted with their queue, on the client's request.
            case removed
            /// Deleted with a temporary queue that the client then declared again.
            case vanished
            /// Requests without a reply that were not sent again. The example and the time are those of the last.
            case unanswered
            /// The same, if the client has sent no further request.
            case awaited
            /// A fault ended a subscription with acknowledgements, and with it a temporary queue.
            case unsubscribed
            /// Acknowledged along with a later message.
            case acknowledgedTogether
            /// The node closed a channel or the connection. The example is its reason.
            case error
        }

        package let kind: Kind
        package let client: Int
        package let queue: Int?
        /// Set for `removed`, because it matters on which connection that happens.
        package var connection: Int?
        package var count = 0
        /// The example and the time are those of the first message.
        package let example: String
        package let time: Double
    }

    /// Messages of one connection, route and second that were neither stored nor sent again, as far as is known.
    package struct Missing: Codable, Sendable {
        package enum Reason: String, Codable, Sendable {
            /// No node received them, or their transaction was interrupted.
            case unstored
            /// The client never committed their transaction.
            case uncommitted
            /// A node answered with `basic.nack`.
            case refused
            /// A node answered with `basic.return`.
            case returned
            /// A node received them, and may have stored them.
            case unanswered
            /// A later message may have been a resend of them.
            case unrecognizable
        }

        package let client: Int
        package let connection: Int
        package let route: Int
        package let reason: Reason
        package let isByFault: Bool
        package let example: String
        /// When the client could have noticed that the first of them had failed.
        package let time: Double
        package var count = 0

        /// Whether the client knew that they were not stored.
        package var isAnswered: Bool { [.refused, .returned, .uncommitted].contains(reason) }
    }

    /// The names of the connections.
    package var clients: [String] = []
    package var queues: [Queue] = []
    package var routes: [Route] = []
    package var incidents: [Incident] = []
    package var missing: [Missing] = []
    /// Whether a limit was reached, so that some messages were not tracked.
    package var isIncomplete = false

    package init() {}
}
