/// A node in RabbitMQ's JSON: one object with the members of both its parts.
@dynamicMemberLookup
package struct NodeStatus: APIObject {
    package var listing = NodeListing()
    package var process = NodeProcess()

    package init() {}

    package init(from decoder: any Decoder) throws {
        listing = try NodeListing(from: decoder)
        process = try NodeProcess(from: decoder)
    }

    package subscript<Value>(dynamicMember member: WritableKeyPath<NodeListing, Value>) -> Value {
        get { listing[keyPath: member] }
        set { listing[keyPath: member] = newValue }
    }

    package subscript<Value>(dynamicMember member: WritableKeyPath<NodeProcess, Value>) -> Value {
        get { process[keyPath: member] }
        set { process[keyPath: member] = newValue }
    }

    package func encode(to encoder: any Encoder) throws {
        try listing.encode(to: encoder)
        try process.encode(to: encoder)
    }

    /// In a release that does not report `metadata_voter`, all nodes vote.
    package var isMetadataVoter: Bool { listing.metadata_voter ?? true }

    /// Whether the node counts as running, but did not report its statistics.
    package var isSilent: Bool { listing.running && process.cluster_links == nil }

    package var isDrained: Bool { process.being_drained == true }

    package var alarms: [String] {
        (listing.mem_alarm == true ? ["memory"] : []) + (listing.disk_free_alarm == true ? ["disk"] : [])
    }
}

/// What any node knows about a node. As in RabbitMQ, an unreachable node has no memory and disk fields.
package struct NodeListing: Codable, Sendable {
    package var name = ""
    /// The node's configured number.
    package var id: UInt16?
    package var zone: String?
    package var type = "disc"
    package var running = false
    /// The `NodeState` as the answering node sees it.
    package var state: String?
    /// `disk` or `event loop`, if the answering node has given this one up because that has stalled.
    package var stalled: String?
    package var cluster_leader = false
    /// Whether the node is one of those that vote on the metadata.
    package var metadata_voter: Bool?
    /// The partition list is always empty, because a minority stops serving instead of diverging.
    package var partitions: [String] = []
    package var client_address = ""
    package var management_address = ""
    package var peer_address = ""
    // Fixed values of RabbitMQ settings that tools expect.
    package var rates_mode = "basic"
    package var mem_calculation_strategy = "rss"
    /// The RabbitMQ plugins whose features are built into Warren.
    package var enabled_plugins = [
        "rabbitmq_consistent_hash_exchange", "rabbitmq_delayed_message_exchange", "rabbitmq_event_exchange",
        "rabbitmq_federation", "rabbitmq_federation_management", "rabbitmq_management", "rabbitmq_prometheus",
        "rabbitmq_random_exchange", "rabbitmq_recent_history_exchange", "rabbitmq_shovel", "rabbitmq_shovel_management",
    ]
    package var mem_used: UInt64?
    package var mem_limit: UInt64?
    package var mem_alarm: Bool?
    package var disk_free: UInt64?
    package var disk_free_limit: UInt64?
    package var disk_free_alarm: Bool?
    /// The running nodes to which this node has no peer link; nil if it is down.
    package var not_linked: [String]?
}

/// What a node reports about itself. All fields are nil if it does not answer.
package struct NodeProcess: Codable, Sendable {
    package var os_pid: String?
    /// The uptime in milliseconds.
    package var uptime: UInt64?
    package var processors: Int?
    package var fd_used: Int?
    package var fd_total: UInt64?
    package var sockets_used: Int?
    /// The socket limit equals the file descriptor limit.
    package var sockets_total: UInt64?
    /// The number of threads, the runnable ones, and the limit.
    package var proc_used, run_queue, proc_total: Int?
    /// Whether the node is in maintenance mode, or is shutting down.
    package var being_drained: Bool?
    /// True while a stop hook waits on the node, and otherwise nil.
    package var about_to_stop: Bool?
    package var product_version: String?
    package var cluster_links: [PeerLinkView]?
    /// Why the node is not ready for clients; nil if it is ready, apart from maintenance mode.
    package var not_ready: String?
    /// The progress of a node that is rejoining after losing its data directory.
    package var rejoining: RejoinView?
    /// The directories with rolled-back data that the node has set aside.
    package var set_aside: [String]?
    /// The number of the node's replicas that cannot vote, including the metadata replica.
    package var voteless_copies: Int?
    /// Whether majorities can count on the node's data.
    package var reliable: Bool?
    /// The number of the node's replicas that lack confirmed entries.
    package var late_copies: Int?
    /// Milliseconds by which the node's clock is ahead of the majority's; negative if it is behind.
    package var clock_error: Int64?

    package init() {}
}

/// A peer link in RabbitMQ's JSON.
package struct PeerLinkView: Codable, Sendable {
    package var name: String
    /// The bytes received since the peer link was opened.
    package var recv_bytes: UInt64?
    package var send_bytes: UInt64?
    package var pending_bytes: Int?
    /// The time since the peer was last heard from.
    package var silence_microseconds: UInt64?
    /// The other node's `cluster.failure_timeout` in milliseconds; nil if its release does not report it.
    package var failure_timeout: UInt64?

    package init(name: String) { self.name = name }
}

/// How many queues should have a replica on a rejoining node, and how many of those have caught up.
package struct RejoinView: Codable, Sendable {
    package var queues: Int?
    package var whole: Int?

    package init(queues: Int, whole: Int) { (self.queues, self.whole) = (queues, whole) }
}

extension [NodeStatus] {
    /// The names of each pair of running nodes that have no connection to each other.
    package var unlinkedPairs: [[String]] {
        flatMap { node in (node.not_linked ?? []).filter { node.name < $0 }.map { [node.name, $0] } }
    }
}
