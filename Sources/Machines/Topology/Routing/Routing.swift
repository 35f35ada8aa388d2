import HashTreeCollections
import Primitives

/// The routers of all virtual hosts. Derived from the state: it follows the changes that applying a command reports,
/// and is never part of a snapshot.
struct Routing: Sendable {
    private var routers: [Router?] = []
    private var slots: [Bytes: Int] = [:]
    private var lastSerial: UInt64 = 0

    init() {}

    init(_ state: TopologyState) {
        for host in state.sortedHosts {
            let router = add(host.record.name)
            for exchange in host.sortedExchanges {
                router.addExchange(exchange.record, alternate: host.alternate(of: exchange.record))
            }
            for (name, queue) in host.queues where queue.record.isRoutable {
                router.addQueue(name, queue.record.group)
            }
            for binding in host.sortedBindings { router.bind(binding) }
        }
    }

    func ref(_ name: String) -> VirtualHostRef? {
        guard let slot = slots[Bytes(name)], let router = routers[slot] else { return nil }
        return VirtualHostRef(slot: UInt32(slot), serial: router.serial)
    }

    func exchange(_ name: UnsafeRawBufferPointer, in vhost: VirtualHostRef) -> ExchangeRef? {
        router(vhost)?.exchange(named: name)
    }

    func queue(_ name: UnsafeRawBufferPointer, in vhost: VirtualHostRef) -> GroupID? {
        router(vhost)?.queue(named: name)
    }

    func route(
        _ exchange: ExchangeRef, in vhost: VirtualHostRef, key: UnsafeRawBufferPointer,
        into buffer: inout RouteBuffer, headers: (String) -> TopologyValue?, headerNames: () -> [String],
        properties: (HashedProperty) -> TopologyValue?, isLocal: (GroupID) -> Bool
    ) -> Bool {
        buffer.removeAll()
        guard let router = router(vhost) else { return false }
        return router.route(
            exchange, key: key, into: &buffer, headers: headers, headerNames: headerNames, properties: properties,
            isLocal: isLocal)
    }

    @inline(__always)
    private func router(_ ref: VirtualHostRef) -> Router? {
        guard Int(ref.slot) < routers.count, let router = routers[Int(ref.slot)], router.serial == ref.serial
        else { return nil }
        return router
    }

    /// Follows the changes of one entry.
    ///
    /// - Parameter state: the state after the whole entry.
    mutating func apply(_ applied: [TopologyApplied], _ state: TopologyState) {
        var hostsWithNewPolicies: Set<Bytes> = []
        for request in applied {
            for change in request.changes {
                switch change {
                case .policySet(let policy), .policyCleared(let policy):
                    hostsWithNewPolicies.insert(Bytes(policy.vhost))
                default: apply(change, state)
                }
            }
        }
        // Policies can name alternate exchanges. These are evaluated once per entry, however many policies it sets.
        for name in hostsWithNewPolicies {
            guard let host = state.hosts[name] else { continue }
            update(host.record.name) { router in
                for exchange in host.exchanges.values {
                    router.setAlternate(of: Bytes(exchange.record.name), host.alternate(of: exchange.record))
                }
            }
        }
    }

    private mutating func apply(_ change: TopologyChange, _ state: TopologyState) {
        switch change {
        case .virtualHostCreated(let name):
            let router = add(name)
            for exchange in ExchangeRecord.predeclared(in: name) { router.addExchange(exchange, alternate: nil) }
        case .virtualHostDeleted(let name):
            if let slot = slots.removeValue(forKey: Bytes(name)) { routers[slot] = nil }
        case .exchangeCreated(let record):
            let alternate = state.hosts[Bytes(record.vhost)]?.alternate(of: record)
            update(record.vhost) { $0.addExchange(record, alternate: alternate) }
        case .exchangeDeleted(let record): update(record.vhost) { $0.removeExchange(Bytes(record.name)) }
        case .queueCreated(let record) where !record.isRoutable: break
        case .queueDeleted(let record) where !record.isRoutable: break
        case .queueCreated(let record):
            // The key is missing if the same entry has deleted the queue again.
            let name = state.queueKeys[record.id]?.name ?? Bytes(record.name)
            update(record.vhost) { $0.addQueue(name, record.group) }
        case .queueDeleted(let record): update(record.vhost) { $0.removeQueue(Bytes(record.name)) }
        case .bindingCreated(let binding): update(binding.vhost) { $0.bind(binding) }
        case .bindingDeleted(let binding): update(binding.vhost) { $0.unbind(binding) }
        case .userCreated, .userChanged, .userDeleted, .permissionsSet, .permissionsCleared, .topicPermissionsSet,
            .topicPermissionsCleared, .limitsChanged, .linksChanged, .nodeRegistered, .nodeForgotten,
            .directoryReplaced,
            .zoneChanged, .directoryRetired, .nodeIncarnation, .queueDefaultsChanged, .spoolOrphaned,
            .queueMembersChanged, .queueLeft, .featureLevelRaised, .replaced, .policySet, .policyCleared:
            break
        }
    }

    private mutating func add(_ name: String) -> Router {
        lastSerial += 1
        let router = Router(serial: lastSerial)
        if let slot = routers.firstIndex(where: { $0 == nil }) {
            routers[slot] = router
            slots[Bytes(name)] = slot
        } else {
            slots[Bytes(name)] = routers.count
            routers.append(router)
        }
        return router
    }

    private mutating func update(_ name: String, _ body: (Router) -> Void) {
        guard let slot = slots[Bytes(name)], var router = routers[slot] else { return }
        routers[slot] = nil
        if !isKnownUniquelyReferenced(&router) { router = Router(copying: router) }
        body(router)
        routers[slot] = router
    }
}
