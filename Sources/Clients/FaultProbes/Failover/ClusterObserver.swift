package import ManagementFormat

/// A failure detector or election event from a node's journal.
package struct BrokerEvent: Hashable, Sendable {
    package enum Kind: Hashable, Sendable {
        case suspected(node: String, reason: String)
        /// The reporting node requested votes.
        case campaigned(queue: String)
        /// The reporting node became the leader.
        case elected(queue: String)
        /// The reporting node committed the first entry of its term.
        case committed(queue: String)
        /// All queues that had lost their leaders have new ones.
        case allLed(queues: Int)
    }

    /// Microseconds since 1970.
    package var microseconds: UInt64
    package var kind: Kind

    package init(microseconds: UInt64, kind: Kind) {
        self.microseconds = microseconds
        self.kind = kind
    }
}

/// One node's response to a request for its events.
package struct NodeEvents: Sendable {
    package var node: String
    package var lastSequence: UInt64
    /// The number of queues with a replica on this node that have lost their leader and know no new one.
    package var leaderless: Int
    /// False if the journal has already discarded some of the requested events.
    package var isComplete: Bool
    /// Oldest first.
    package var events: [BrokerEvent]

    package init(node: String, lastSequence: UInt64, leaderless: Int, isComplete: Bool, events: [BrokerEvent]) {
        self.node = node
        self.lastSequence = lastSequence
        self.leaderless = leaderless
        self.isComplete = isComplete
        self.events = events
    }
}

/// Reads internal cluster state that clients cannot see. The probe also works without an observer.
package protocol ClusterObserver: Sendable {
    /// Returns a node's events after `sequence`. Pass `.max` to get no events.
    ///
    /// - Parameter node: its number, from 1.
    func events(of node: Int, after sequence: UInt64) async throws -> NodeEvents
    /// A queue's recent failovers as a node reports them, oldest first; empty if it cannot, as in an older release.
    func failovers(of queue: String, in vhost: String, at node: Int) async -> [(timeline: FailoverTimeline, json: JSON)]
    /// A queue's commit index on a node; nil if the node has no replica or does not report the index.
    func commitIndex(of queue: String, in vhost: String, at node: Int) async -> UInt64?
    /// The nodes' values of `cluster.failure_timeout` in milliseconds; empty if they report none.
    func failureTimeouts() async -> Set<Int64>
    /// One line for each node that another node cannot reach; empty when all are connected.
    func unreachableNodes() async -> [String]
}
