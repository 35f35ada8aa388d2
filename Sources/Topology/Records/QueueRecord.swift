package import Primitives

/// Where a queue lives.
package enum QueuePlacement: Hashable, Sendable {
    /// Replicated on `members` (1...31 nodes, sorted, no duplicates); `preferredLeader`, one of them, campaigns first.
    case quorum(members: [NodeID], preferredLeader: NodeID)
    /// On `owner` alone, as long as this `incarnation` lasts. An exclusive queue names the `connection` (unique on its
    /// node and incarnation) that alone may use it; nil for one that is only auto-delete.
    case transient(owner: NodeID, incarnation: Incarnation, connection: UInt64?)
}

/// The connection that owns an exclusive queue.
package struct ConnectionOwner: Hashable, Sendable {
    /// Where the connection is.
    package let node: NodeID
    /// Of the node, when the connection was made.
    package let incarnation: Incarnation
    /// Unique on the node in this incarnation.
    package let connection: UInt64

    /// Names a connection.
    package init(node: NodeID, incarnation: Incarnation, connection: UInt64) {
        self.node = node
        self.incarnation = incarnation
        self.connection = connection
    }
}

/// What a client asks of `queue.declare`.
package struct QueueDeclaration: Hashable, Sendable {
    /// The virtual host it is in.
    package var vhost: String
    /// 1...255 bytes.
    package var name: String
    /// Compared when it is declared again; every quorum queue survives restarts.
    package var durable: Bool
    /// Deleted when its last consumer goes.
    package var autoDelete: Bool
    /// As the client sent them.
    package var arguments: TopologyArguments
    /// Chosen by the proposer; not compared when it is declared again, except for the exclusive owner.
    package var placement: QueuePlacement
    /// The user that declares it, for management.
    package var user: String
    /// Nobody has asked for a quorum queue, so the queue has the defaults of a classic one. It is not compared when the
    /// queue is declared again. See `Topology.hasClassicDefaults(_:)`.
    package var wantsClassicDefaults = false

    /// Collects the parts of a declaration.
    package init(
        vhost: String, name: String, durable: Bool, autoDelete: Bool, arguments: TopologyArguments = [:],
        placement: QueuePlacement, user: String = ""
    ) {
        self.vhost = vhost
        self.name = name
        self.durable = durable
        self.autoDelete = autoDelete
        self.arguments = arguments
        self.placement = placement
        self.user = user
    }
}

/// A queue as the topology knows it.
package struct QueueRecord: Hashable, Sendable {
    /// Never reused: the topology index that created the queue, or the next free number above when one entry or its
    /// predecessors created several.
    package let id: UInt64
    /// What created it.
    package internal(set) var declaration: QueueDeclaration
    /// The time of the entry that created it.
    package let createdAt: WallTime
    /// Whether the rules of its type are its own; otherwise it was declared when all durable queues had the same.
    package internal(set) var followsType = false
    /// Nil as long as the members are those of the declaration.
    package internal(set) var membership: QueueMembership?

    /// The virtual host it is in.
    package var vhost: String { declaration.vhost }
    /// Its name in the virtual host.
    package var name: String { declaration.name }
    /// Whether it was declared durable.
    package var durable: Bool { declaration.durable }
    /// Whether it goes with its last consumer.
    package var autoDelete: Bool { declaration.autoDelete }
    /// As the client sent them.
    package var arguments: TopologyArguments { declaration.arguments }
    /// Where it lived first.
    package var placement: QueuePlacement { declaration.placement }

    /// Its Raft group: what the message path addresses.
    package var group: GroupID { GroupID(id) }

    /// Whether it ends with its owner's incarnation at the latest.
    package var isTransient: Bool {
        if case .transient = declaration.placement { true } else { false }
    }

    /// The connection that alone may use the queue, if it is exclusive.
    package var exclusiveOwner: ConnectionOwner? {
        guard case .transient(let node, let incarnation, let connection?) = declaration.placement else { return nil }
        return ConnectionOwner(node: node, incarnation: incarnation, connection: connection)
    }

    /// Whether one connection alone may use it.
    package var isExclusive: Bool { exclusiveOwner != nil }
}
