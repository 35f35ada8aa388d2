/// The results of a ``MessageLedger`` at the end of a run.
package struct MessageSummary: Codable, Sendable {
    package struct Queue: Codable, Sendable {
        package let vhost: String
        package let name: String
        /// All publish attempts to this queue through the default exchange, or with a key that is known to reach it.
        package var published = 0
        /// The attempts that reached no node, or that a node refused.
        package var failed = 0
        /// The confirmed messages; nil if some publishes had no confirms, or if no publish is known.
        package var stored: Int?
        package var delivered = 0
        /// Includes automatic acknowledgements, and rejections without requeueing.
        package var acknowledged = 0
    }

    /// Messages of one connection and routing key that were neither confirmed, delivered nor sent again.
    package struct Missing: Codable, Sendable {
        package enum Reason: String, Codable, Sendable {
            /// No node received them.
            case unstored
            /// A node answered with `basic.nack`.
            case refused
            /// A node received them, and may have stored them.
            case unanswered
            /// A later message may have been a resend of them.
            case unrecognizable
        }

        package let connection: Int
        package let reason: Reason
        /// Indexes into `MessageSummary.queues`.
        package let queues: [Int]
        package var count = 0
        /// When the client could have noticed that the last of them had failed.
        package var time = 0.0
    }

    package var queues: [Queue] = []
    package var missing: [Missing] = []
    /// Whether a limit was reached, so that some messages were not tracked.
    package var isIncomplete = false

    package init() {}
}
