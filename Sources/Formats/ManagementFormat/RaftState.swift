package import Primitives

/// The answer of `/api/warren/raft/VHOST/QUEUE`.
package struct RaftState: Codable, Sendable {
    package struct Peer: Codable, Sendable {
        package var node: String
        /// Whether the peer's heartbeats arrive and its data connection is open.
        package var up: Bool

        package init(node: String, up: Bool) { (self.node, self.up) = (node, up) }
    }

    package struct Node: Codable, Sendable {
        package var node: String
        package var microseconds: Int
        package var incarnation: UInt32
        /// The messages that this process has confirmed while it led the queue.
        package var confirmed: UInt64?
        package var peers: [Peer]
        package var replica: ReplicaView?
        package var events: [RaftEvent]

        package init(
            node: String, microseconds: Int, incarnation: UInt32, confirmed: UInt64?, peers: [Peer],
            replica: ReplicaView?, events: [RaftEvent]
        ) {
            (self.node, self.microseconds, self.incarnation) = (node, microseconds, incarnation)
            (self.confirmed, self.peers, self.replica, self.events) = (confirmed, peers, replica, events)
        }
    }

    package var queue, vhost, observer: String
    package var members: [String]
    package var failure_timeout_microseconds: UInt64
    package var nodes: [Node] = []

    package init(queue: String, vhost: String, observer: String, members: [String], failureTimeout: Interval) {
        (self.queue, self.vhost, self.observer, self.members) = (queue, vhost, observer, members)
        failure_timeout_microseconds = failureTimeout.nanoseconds / 1_000
    }
}

package struct ReplicaView: Codable, Sendable {
    package struct Entry: Codable, Sendable {
        package var index, term: UInt64

        package init(index: UInt64, term: UInt64) { (self.index, self.term) = (index, term) }
    }

    package var role = ""
    package var term: UInt64 = 0
    package var voted_for, leader: String?
    package var voter = false
    package var last_index: UInt64 = 0
    package var durable_index: UInt64 = 0
    package var commit_index: UInt64 = 0
    package var applied_index: UInt64 = 0
    package var snapshot_index: UInt64 = 0
    /// The end of the log, and the two entries around its last change of term, which show where a deposed leader's
    /// entries conflict. Entries that a snapshot has replaced are omitted.
    package var entries: [Entry] = []

    package init() {}
}
