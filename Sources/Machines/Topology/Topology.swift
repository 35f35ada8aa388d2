import HashTreeCollections
package import Primitives

/// The state machine of the cluster's metadata, and the router derived from it.
///
/// It is copy-on-write. The records are in persistent trees, so versions share all that has not changed. The routing
/// tables are flat, and the first change after a copy duplicates a whole table, so other threads follow a
/// `TopologyVersion` instead of taking copies.
///
/// It is deterministic: output and state depend only on the applied entries, and dictionaries are read in sorted order.
package struct Topology: Sendable {
    private(set) var box: Box
    private var routing: Routing

    /// Mutated only while uniquely referenced.
    final class Box: @unchecked Sendable {
        var state: TopologyState
        init(_ state: TopologyState) { self.state = state }
    }

    package init() { self.init(TopologyState()) }

    init(_ state: TopologyState) {
        box = Box(state)
        routing = Routing(state)
    }

    var state: TopologyState { box.state }

    /// Applies a committed entry: one result per request, in order. An entry at or below `lastApplied` does nothing;
    /// one that is not a batch of commands moves `lastApplied` only.
    package mutating func apply(_ entry: Entry) -> [TopologyApplied] {
        guard entry.index > box.state.lastApplied else { return [] }
        if !isKnownUniquelyReferenced(&box) { box = Box(box.state) }
        let applied = box.state.apply(entry)
        routing.apply(applied, box.state)
        return applied
    }

    /// The current records, for other threads to follow.
    /// - Parameter applied: the results of the entries since the previous version.
    package func version(after applied: [TopologyApplied]) -> TopologyVersion {
        TopologyVersion(box: box, applied: applied)
    }

    /// Adopts the records of the next version, and updates this value's routing tables. The caller must not skip a
    /// version that has results.
    /// - Returns: the results of the version's entries.
    package mutating func follow(_ version: TopologyVersion) -> [TopologyApplied] {
        let applied = adopt(version)
        routing.apply(applied, box.state)
        return applied
    }

    /// Like `follow`, for a thread that routes no messages. From now on, routing finds no virtual host.
    package mutating func followWithoutRouting(_ version: TopologyVersion) -> [TopologyApplied] {
        routing = Routing()
        return adopt(version)
    }

    private mutating func adopt(_ version: TopologyVersion) -> [TopologyApplied] {
        guard version.box.state.lastApplied > box.state.lastApplied else { return [] }
        box = version.box
        return version.applied
    }
}

/// The immutable records of the metadata after an entry, and the results since the previous version.
package struct TopologyVersion: Sendable {
    /// The estimated bytes of tree nodes that a version keeps alive after the next version has replaced them.
    package static let approximateSize = 4 << 10

    fileprivate let box: Topology.Box
    package let applied: [TopologyApplied]
}

extension Topology {
    /// Dry run: the outcomes that the commands would have if applied in order to the current state.
    package func dryRun(_ commands: [TopologyCommand]) -> [TopologyOutcome] {
        var copy = box.state
        return commands.map { copy.dryRun($0) }
    }
}

// MARK: - Counters

extension Topology {
    package var lastApplied: LogIndex { box.state.lastApplied }

    /// Increases with every request that reports a change. Cached routes are valid while it is unchanged.
    package var generation: UInt64 { box.state.generation }

    /// Increases with each change of users, permissions, limits or virtual hosts. It invalidates cached access checks.
    package var accessGeneration: UInt64 { box.state.accessGeneration }

    /// After this `generation`, no replicated queue was created or deleted, and no route to one was added.
    package var lastRouteChange: UInt64 { box.state.lastRouteChange }

    /// A queue that is declared later gets a higher ID.
    package var lastID: UInt64 { box.state.lastID }

    /// Whether the defaults of a new cluster were created.
    package var isBootstrapped: Bool { box.state.isBootstrapped }

    /// A checksum of the whole state; equal on all replicas at equal `lastApplied`.
    package func stateHash() -> UInt64 { box.state.hash() }
}

// MARK: - Routing

extension Topology {
    package func virtualHostRef(_ name: String) -> VirtualHostRef? { routing.ref(name) }

    /// The exchange of this name, found without making a string. Nil when there is none, or the virtual host is gone.
    package func exchangeRef(_ name: UnsafeRawBufferPointer, in vhost: VirtualHostRef) -> ExchangeRef? {
        routing.exchange(name, in: vhost)
    }

    /// Looks up a queue by name without allocating a string, as the default exchange does.
    package func queueTarget(_ name: UnsafeRawBufferPointer, in vhost: VirtualHostRef) -> GroupID? {
        routing.queue(name, in: vhost)
    }

    /// Writes the queues that a message reaches to `buffer.targets`, without duplicates and oldest first.
    ///
    /// - Parameters:
    ///   - headers: looks up a message header; called only for exchanges that route by headers.
    ///   - headerNames: lists the names for which `headers` has a value.
    ///   - properties: looks up a message property; called only for exchanges that hash one.
    /// - Returns: false if the exchange or the virtual host no longer exists.
    @discardableResult
    package func route(
        _ exchange: ExchangeRef, in vhost: VirtualHostRef, key: UnsafeRawBufferPointer,
        into buffer: inout RouteBuffer, headers: (String) -> TopologyValue? = { _ in nil },
        headerNames: () -> [String] = { [] }, properties: (HashedProperty) -> TopologyValue? = { _ in nil }
    ) -> Bool {
        let localNode = buffer.node
        return routing.route(
            exchange, in: vhost, key: key, into: &buffer, headers: headers, headerNames: headerNames,
            properties: properties,
            isLocal: { queue(group: $0)?.preferredLeader == localNode })
    }
}

// MARK: - Records

extension Topology {
    /// Sorted by name.
    package var virtualHosts: [VirtualHostRecord] { box.state.sortedHosts.map(\.record) }

    package func virtualHost(_ name: String) -> VirtualHostRecord? { box.state.hosts[Bytes(name)]?.record }

    package func exchange(_ name: String, vhost: String) -> ExchangeRecord? {
        box.state.hosts[Bytes(vhost)]?.exchanges[Bytes(name)]?.record
    }

    /// Sorted by name; empty when there is no such virtual host.
    package func exchanges(vhost: String) -> [ExchangeRecord] {
        box.state.hosts[Bytes(vhost)]?.sortedExchanges.map(\.record) ?? []
    }

    package func queue(_ name: String, vhost: String) -> QueueRecord? {
        guard let record = box.state.hosts[Bytes(vhost)]?.queues[Bytes(name)]?.record else { return nil }
        return record.isMQTTStore ? nil : record
    }

    /// The record of a virtual host's MQTT store, which is created when a client first needs it.
    package func mqttStore(vhost: String) -> QueueRecord? {
        box.state.hosts[Bytes(vhost)]?.queues[Bytes(QueueRecord.mqttStoreName)]?.record
    }

    package func queue(group: GroupID) -> QueueRecord? { box.state.queue(id: group.rawValue) }

    /// Sorted by name; empty when there is no such virtual host.
    package func queues(vhost: String) -> [QueueRecord] {
        box.state.hosts[Bytes(vhost)]?.sortedQueues.map(\.record).filter { !$0.isMQTTStore } ?? []
    }

    /// The number of queues in a virtual host, without its MQTT store.
    package func queueCount(vhost: String) -> Int {
        (box.state.hosts[Bytes(vhost)]?.queues.count ?? 0) - (mqttStore(vhost: vhost) == nil ? 0 : 1)
    }

    package func exchangeCount(vhost: String) -> Int { box.state.hosts[Bytes(vhost)]?.exchanges.count ?? 0 }

    package var groupCount: Int { box.state.queueKeys.count }

    /// All groups, in ascending order.
    package var groupIDs: [GroupID] { state.queueIDs.map { GroupID($0) } }

    /// The records of all groups, including MQTT stores, sorted by id.
    package var groups: [QueueRecord] { box.state.queueIDs.compactMap { box.state.queue(id: $0) } }

    /// The queues and streams of all virtual hosts, sorted by id. MQTT stores are left out.
    package var queues: [QueueRecord] { groups.filter { !$0.isMQTTStore } }

    /// In canonical order, without the default exchange's implicit bindings; empty for an unknown virtual host.
    package func bindings(vhost: String) -> [Binding] { box.state.hosts[Bytes(vhost)]?.sortedBindings ?? [] }

    /// The outcome of redeclaring an existing exchange or binding; nil if the command has to be applied.
    package func outcome(ofRepeating command: TopologyCommand) -> TopologyOutcome? {
        box.state.outcome(ofRepeating: command)
    }

    /// The bindings that come from an exchange, in canonical order.
    package func bindings(source: String, vhost: String) -> [Binding] {
        box.state.hosts[Bytes(vhost)]?.bindings(source: Bytes(source)) ?? []
    }

    package func hasRoutes(exchange: String, vhost: String) -> Bool {
        guard let host = box.state.hosts[Bytes(vhost)], let exchange = host.exchanges[Bytes(exchange)] else {
            return false
        }
        return !exchange.outgoing.isEmpty || host.alternate(of: exchange.record) != nil
    }

    /// The bindings that lead to a queue or exchange, in canonical order.
    package func bindings(destination: BindingDestination, vhost: String) -> [Binding] {
        box.state.hosts[Bytes(vhost)]?.bindings(destination: destination) ?? []
    }

    /// Whether the queue is auto-delete, and its deletion may also delete an auto-delete exchange.
    package func autoDeletesExchange(withQueue group: GroupID) -> Bool {
        guard let queue = queue(group: group), queue.autoDelete else { return false }
        return bindings(destination: .queue(queue.name), vhost: queue.vhost).contains {
            exchange($0.source, vhost: queue.vhost)?.autoDelete == true
        }
    }

    package func hasTransientState(of node: NodeID) -> Bool {
        box.state.transients[node] != nil || !box.state.spools.pending(of: node).isEmpty
    }

    package func exclusiveQueues(of owner: ConnectionOwner) -> [QueueRecord] {
        box.state.exclusives[owner, default: []].sorted().compactMap { box.state.queue(id: $0) }
    }

    package func queueCount(preferring node: NodeID) -> Int { box.state.preferredLeaders[node] ?? 0 }

    /// Sorted by id.
    package var nodes: [NodeRecord] { box.state.sortedNodes }

    package func node(_ id: NodeID) -> NodeRecord? { box.state.nodes[id] }

    package func incarnation(of node: NodeID) -> Incarnation? { box.state.incarnations[node] }
}

// MARK: - Users

extension Topology {
    /// Sorted by name.
    package var users: [UserRecord] { box.state.sortedUsers }

    package func user(_ name: String) -> UserRecord? { box.state.users[Bytes(name)]?.record }

    /// Returns the user if the password is correct. An empty password is rejected whatever hash is stored, because
    /// RabbitMQ locks users out that way (`rabbit_auth_backend_internal`).
    package func authenticate(user name: String, password: [UInt8]) -> UserRecord? {
        guard !password.isEmpty, let record = user(name), let hash = record.passwordHash, hash.verify(password) else {
            return nil
        }
        return record
    }

    /// A user's permissions in a virtual host; nil if the user has no access to it.
    package func permissions(user: String, vhost: String) -> Permissions? {
        box.state.users[Bytes(user)]?.permissions[Bytes(vhost)]
    }

    /// All permissions, sorted by user, then virtual host.
    package var permissions: [Permissions] { box.state.sortedPermissions }

    package func allows(user: String, vhost: String, _ kind: PermissionKind, _ resource: String) -> Bool {
        permissions(user: user, vhost: vhost)?.allows(kind, resource) ?? false
    }
}

extension Topology {
    /// Whether this group's queue was deleted: the ID counter has reached its ID, and no queue has that ID.
    package func isDeleted(_ group: GroupID) -> Bool {
        group != .topology && group.rawValue <= box.state.lastID && !box.state.queueKeys.keys.contains(group.rawValue)
    }

    /// Whether this state is recent enough to include the queue, membership change or data directory with this number,
    /// if there ever was one. Such a number is never lower than the index of the entry that assigned it.
    package func hasAssigned(_ number: UInt64) -> Bool { number <= max(box.state.lastID, lastApplied.rawValue) }
}
