package import Primitives

package enum QueuePlacement: Hashable, Sendable {
    /// Replicated on `members` (1...31 nodes, sorted, no duplicates); `preferredLeader`, one of them, campaigns first.
    case quorum(members: [NodeID], preferredLeader: NodeID)
    /// Local to `owner`, and deleted when this `incarnation` ends. `connection` (unique per node and incarnation) owns
    /// an exclusive queue; it is nil for a queue that is only auto-delete.
    case transient(owner: NodeID, incarnation: Incarnation, connection: UInt64?)
}

/// The connection that owns an exclusive queue.
package struct ConnectionOwner: Hashable, Sendable {
    package let node: NodeID
    /// The node's incarnation when the connection was opened.
    package let incarnation: Incarnation
    /// Unique on the node in this incarnation.
    package let connection: UInt64

    package init(node: NodeID, incarnation: Incarnation, connection: UInt64) {
        self.node = node
        self.incarnation = incarnation
        self.connection = connection
    }
}

package struct QueueDeclaration: Hashable, Sendable {
    package var vhost: String
    /// 1...255 bytes.
    package var name: String
    /// Compared on redeclaration. Every quorum queue survives restarts regardless.
    package var durable: Bool
    /// Deleted when its last consumer goes.
    package var autoDelete: Bool
    /// As the client sent them.
    package var arguments: TopologyArguments
    /// Chosen by the proposer; not compared when it is declared again, except for the exclusive owner.
    package var placement: QueuePlacement
    /// The user that declares it, for management.
    package var user: String
    /// No declaration has asked for a quorum queue, so the queue has the defaults of a classic queue. Not compared on
    /// redeclaration. See `Topology.hasClassicDefaults(_:)`.
    package var wantsClassicDefaults = false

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

package struct QueueRecord: Hashable, Sendable {
    /// The index of the metadata entry that created the queue, or the next free number if that entry or earlier ones
    /// assigned several IDs. IDs are never reused.
    package let id: UInt64
    package internal(set) var declaration: QueueDeclaration
    package let createdAt: WallTime
    /// Whether the queue follows the rules of its type. False if it predates the types.
    package internal(set) var followsTypeRules = false
    /// Whether the queue had message groups before `queue_rules_7`. It keeps the narrow group IDs, to preserve order.
    package internal(set) var hasNarrowGroups = false
    /// Nil as long as the members are those of the declaration.
    package internal(set) var membership: QueueMembership?

    package var vhost: String { declaration.vhost }
    package var name: String { declaration.name }
    package var durable: Bool { declaration.durable }
    package var autoDelete: Bool { declaration.autoDelete }
    package var arguments: TopologyArguments { declaration.arguments }
    /// The initial placement; see `members` for the current one.
    package var placement: QueuePlacement { declaration.placement }

    /// The queue's Raft group, by which the message path addresses the queue.
    package var group: GroupID { GroupID(id) }

    /// Whether the queue is node-local, and so lasts no longer than its owner's incarnation.
    package var isTransient: Bool {
        if case .transient = declaration.placement { true } else { false }
    }

    /// The connection that alone may use the queue, if it is exclusive.
    package var exclusiveOwner: ConnectionOwner? {
        guard case .transient(let node, let incarnation, let connection?) = declaration.placement else { return nil }
        return ConnectionOwner(node: node, incarnation: incarnation, connection: connection)
    }

    package var isExclusive: Bool { exclusiveOwner != nil }
    /// Clients cannot declare such a name, so it is never used twice.
    package var isServerNamed: Bool { name.utf8.starts(with: Self.generatedPrefix.utf8) }
    package static let generatedPrefix = "amq.gen-"
}
