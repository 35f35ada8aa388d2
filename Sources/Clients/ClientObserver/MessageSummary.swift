/// What a ``MessageLedger`` knows at the end of a run.
package struct MessageSummary: Codable, Sendable {
    package struct Queue: Codable, Sendable {
        package let vhost: String
        package let name: String
        /// Every attempt, to the default exchange or with a key by which this queue has been reached.
        package var published = 0
        /// The attempts that reached no node, or that a node refused.
        package var failed = 0
        /// Nil if some publishes asked for no confirm, or none is known.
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
            /// A later message may be the same one.
            case unrecognizable
        }

        package let connection: Int
        package let reason: Reason
        /// Indexes of `queues`.
        package let queues: [Int]
        package var count = 0
        /// When the client could know of the last one.
        package var time = 0.0
    }

    package var queues: [Queue] = []
    package var missing: [Missing] = []
    /// A limit was reached, so some messages were not followed.
    package var isIncomplete = false

    package init() {}
}
