import HashTreeCollections
import Primitives

/// The state behind `Topology`.
struct TopologyState: Sendable {
    struct User: Sendable {
        var record: UserRecord
        /// By virtual host.
        var permissions: [Bytes: Permissions] = [:]
        var topics: [TopicPlace: TopicPermissions] = [:]
        var limits = UsageLimits()
    }

    /// Where a queue of a given id is.
    struct Place: Sendable {
        var vhost: Bytes
        var name: Bytes
    }

    static let version: UInt8 = 8

    var lastApplied = LogIndex.zero
    /// The newest id given to a queue; never goes back.
    var lastID: UInt64 = 0
    var generation: UInt64 = 0
    var accessGeneration: UInt64 = 0
    var isBootstrapped = false
    /// What all nodes know; see `ClusterFeature`.
    var featureLevel = FeatureLevel.first

    var hosts: [Bytes: VirtualHost] = [:]
    var users: [Bytes: User] = [:]
    /// RabbitMQ's global parameters.
    var parameters: [Bytes: GlobalParameter] = [:]
    var nodes: [NodeID: NodeRecord] = [:]
    /// The newest start of each node.
    var incarnations: [NodeID: Incarnation] = [:]
    /// The data directories of each node, oldest first, `gone` for a time without; never empty.
    var stores: [NodeID: [StoreTenure]] = [:]
    /// What the newest process of each node has had applied.
    var requests: [NodeID: AppliedRequests] = [:]
    /// How far the log of each node had come.
    var reaches: [NodeID: StoreReach] = [:]
    /// Data directories in whose places others have come and that are welcome back, with the queues that may count on
    /// them; none of the sets is empty.
    var replaced: [StoreID: Set<UInt64>] = [:]
    var places: TreeDictionary<UInt64, Place> = [:]
    /// Transient queues of each node, by id, to find them when their owner goes.
    var transients: [NodeID: Set<UInt64>] = [:]
    /// The ids of each connection's exclusive queues; no set is empty. Derived from the queues, and not stored.
    var exclusives: [ConnectionOwner: Set<UInt64>] = [:]
    /// How many replicated queues prefer each node as their leader. Derived from the queues, and not stored.
    var preferredLeaders: [NodeID: Int] = [:]
}

// MARK: - Queries

extension TopologyState {
    func queue(id: UInt64) -> QueueRecord? {
        guard let place = places[id] else { return nil }
        return hosts[place.vhost]?.queues[place.name]?.record
    }

    var queueIDs: [UInt64] { places.keys.sorted() }
    var sortedHosts: [VirtualHost] { sorted(hosts) }
    var sortedUsers: [UserRecord] { sorted(users).map(\.record) }
    var sortedPermissions: [Permissions] { sorted(users).flatMap { sorted($0.permissions) } }
    var sortedNodes: [NodeRecord] { nodes.values.sorted { $0.id < $1.id } }
}
