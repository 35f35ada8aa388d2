/// The answer of `/api/warren/events`.
package struct JournalView: Codable, Sendable {
    package var node: String
    /// The time of the response, in microseconds since 1970.
    package var microseconds: UInt64 = 0
    /// The number of the oldest event that the node still has.
    package var first_sequence: UInt64
    package var next_sequence: UInt64
    /// Groups with a replica on this node that have lost their leader and know of no new leader yet.
    package var leaderless_groups: Int
    package var events: [EventView] = []

    package init(node: String, first: UInt64, next: UInt64, leaderless: Int) {
        (self.node, first_sequence, next_sequence, leaderless_groups) = (node, first, next, leaderless)
    }
}

/// An event in JSON. Fields that do not apply to its kind are omitted.
package struct EventView: Codable, Sendable {
    package var sequence: UInt64
    /// The time of the event, in microseconds since 1970.
    package var microseconds: UInt64
    package var event = ""
    /// The peer that is up or is suspected of failure, or the leader before an election.
    package var node: String?
    package var incarnation: UInt32?
    /// Why the peer is suspected, or why it stopped leading: `lost` or `stepped_down`.
    package var reason: String?
    /// The queue that the event is about; omitted for the metadata group (group 0) and for a deleted queue.
    package var queue: String?
    package var vhost: String?
    package var group: UInt64?
    package var term: UInt64?
    /// The nodes that now have a replica of the queue.
    package var members: [String]?
    /// The resource of an alarm: `memory` or `disk`.
    package var resource: String?
    /// How many groups know a leader again.
    package var groups: Int?
    /// The length of a peer's silence, of a stall, or of the wait until all groups had leaders.
    package var duration_microseconds: UInt64?
    /// How long the elected node had been without a leader. The log reports this as `gap_ms`.
    package var gap_microseconds: UInt64?

    package init(sequence: UInt64, at microseconds: UInt64) {
        (self.sequence, self.microseconds) = (sequence, microseconds)
    }
}
