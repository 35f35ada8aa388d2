/// A queue that an answer names. Fields that do not apply to the answer are omitted.
package struct ListedQueue: Codable, Sendable {
    package var name, vhost: String
    /// The messages that it has parked or dropped.
    package var messages: Int?
    package var critical_zones: [String]?
    /// Why its change of replicas cannot finish now.
    package var blocked: String?

    package init(name: String, vhost: String, messages: Int? = nil, zones: [String]? = nil, blocked: String? = nil) {
        (self.name, self.vhost, self.messages, critical_zones, self.blocked) = (name, vhost, messages, zones, blocked)
    }
}

/// The number of queues that have one problem, and the first few of them.
package struct AffectedQueues: Codable, Sendable {
    package static let maxListed = 10

    package var count: Int
    /// The sum of the parked messages over all `count` queues.
    package var messages: Int?
    package var queues: [ListedQueue]

    /// Returns nil if there is no queue.
    package init?(_ queues: [ListedQueue], of count: Int, messages: Int? = nil) {
        guard !queues.isEmpty else { return nil }
        (self.count, self.messages, self.queues) = (count, messages, Array(queues.prefix(Self.maxListed)))
    }
}
