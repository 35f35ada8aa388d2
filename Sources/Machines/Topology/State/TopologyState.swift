import HashTreeCollections
import Primitives

/// The records of the metadata. Other threads hold the previous version while an entry is applied, so every collection
/// that clients can make large is a persistent tree, of which a change copies only one path.
struct TopologyState: Sendable {
    struct User: Sendable {
        var record: UserRecord
        /// By virtual host.
        var permissions: TreeDictionary<Bytes, Permissions> = [:]
        var topics: [ExchangeKey: TopicPermissions] = [:]
        var limits = UsageLimits()
    }

    /// The virtual host and name of a queue, for lookups by ID.
    struct QueueKey: Sendable {
        var vhost: Bytes
        var name: Bytes
    }

    static let version: UInt8 = 11

    var lastApplied = LogIndex.zero
    /// The last ID assigned to a queue, membership revision or data directory. It never decreases.
    var lastID: UInt64 = 0
    var generation: UInt64 = 0
    var accessGeneration: UInt64 = 0
    /// Not stored, so it begins as the `generation` of the snapshot.
    var lastRouteChange: UInt64 = 0
    var isBootstrapped = false
    /// The level that all nodes support; see `ClusterFeature`.
    var featureLevel = FeatureLevel.first

    var hosts: TreeDictionary<Bytes, VirtualHost> = [:]
    var users: TreeDictionary<Bytes, User> = [:]
    var parameters: [Bytes: GlobalParameter] = [:]
    var nodes: [NodeID: NodeRecord] = [:]
    /// The zones of the members that have one. No name is empty.
    var zones: [NodeID: String] = [:]
    var incarnations: [NodeID: Incarnation] = [:]
    /// The data directories of each node, oldest first; `gone` marks a removal from the cluster. No list is empty.
    var dataDirectories: [NodeID: [DirectoryRecord]] = [:]
    /// The applied requests of each node's latest incarnation.
    var requests: [NodeID: AppliedRequests] = [:]
    var highWaterMarks: [NodeID: LogHighWaterMark] = [:]
    /// Replaced data directories that may rejoin, with the queues that may depend on them. No set is empty.
    var replaced: [DirectoryID: TreeSet<UInt64>] = [:]
    var queueKeys: TreeDictionary<UInt64, QueueKey> = [:]
    /// The IDs of each node's transient queues, which are deleted when the node restarts, is lost or is removed.
    var transients: [NodeID: TreeSet<UInt64>] = [:]
    var spools = Spools()
    /// The ids of each connection's exclusive queues; no set is empty. Derived from the queues, and not stored.
    var exclusives: TreeDictionary<ConnectionOwner, TreeSet<UInt64>> = [:]
    /// How many replicated queues prefer each node as their leader. Derived from the queues, and not stored.
    var preferredLeaders: [NodeID: Int] = [:]
    /// Derived from the queues, and not stored.
    var placements = PlacementIndex()
}

// MARK: - Queries

extension TopologyState {
    func queue(id: UInt64) -> QueueRecord? {
        guard let key = queueKeys[id] else { return nil }
        return hosts[key.vhost]?.queues[key.name]?.record
    }

    var queueIDs: [UInt64] { queueKeys.keys.sorted() }
    var sortedHosts: [VirtualHost] { sorted(hosts) }
    var sortedUsers: [UserRecord] { sorted(users).map(\.record) }
    var sortedPermissions: [Permissions] { sorted(users).flatMap { sorted($0.permissions) } }
    var sortedNodes: [NodeRecord] { nodes.values.sorted { $0.id < $1.id } }
}
