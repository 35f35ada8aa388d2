import Primitives
package import Topology

/// Follows the metadata on one event loop.
package protocol TopologyObserver: AnyObject {
    func topologyChanged(_ changes: [TopologyChange])
}

/// The work that an event loop does for the metadata, besides its clients' requests.
package struct MetadataWork {
    /// Changes that must happen and could not be proposed yet.
    var cleanups: [TopologyCommand] = []
    fileprivate var effectiveArguments: [GroupID: TopologyArguments] = [:]
    let filters = SubscriptionFilters()
    package var observer: (any TopologyObserver)?
}

extension GatewayLoop {
    /// For work that is done for each message. The topology's own method matches the queue against every policy.
    func effectiveArguments(of queue: QueueRecord) -> TopologyArguments {
        if let known = metadataWork.effectiveArguments[queue.group] { return known }
        let arguments = node.topology.effectiveArguments(of: queue)
        if node.topology.queue(group: queue.group) != nil { metadataWork.effectiveArguments[queue.group] = arguments }
        return arguments
    }

    package func topologyChanged(_ changes: [TopologyChange]) {
        freshness.topologyGeneration += 1
        if changes.contains(where: \.mayChangeEffectiveArguments) {
            for handle in queues.byGroup.values { handle.forgetTraits() }
            metadataWork.effectiveArguments = [:]
        }
        for case .queueDeleted(let record) in changes { metadataWork.effectiveArguments[record.group] = nil }
        metadataWork.filters.topologyChanged(changes)
        freshness.note(changes, in: node.topology)
        deadLetters.topologyChanged(changes)
        lease.topologyChanged(changes)
        for change in changes {
            switch change {
            case .virtualHostDeleted(let name):
                close("vhost '\(name)' is down") { $0.vhost.hasSameBytes(as: name) }
                statistics.endedByVirtualHost[Bytes(name)] = nil
            case .userDeleted(let name): close("user '\(name)' is deleted") { $0.principal.isStoredUser(name) }
            case .permissionsSet(let record): endForbiddenConsumers { $0.isOf(record.user, in: record.vhost) }
            case .permissionsCleared(let user, let vhost): endForbiddenConsumers { $0.isOf(user, in: vhost) }
            // A snapshot may have revoked any permission.
            case .replaced: endForbiddenConsumers { _ in true }
            case .queueCreated(let record) where record.isMQTTStore, .queueDeleted(let record) where record.isMQTTStore:
                break
            case .queueCreated(let record) where isPreferredGateway(of: record): statistics.churn.queuesCreated += 1
            case .queueDeleted(let record) where isPreferredGateway(of: record): statistics.churn.queuesDeleted += 1
            default: break
            }
        }
        streams.metadataChanged()
        bridge?.topologyChanged(changes)
        announce(changes)
        metadataWork.observer?.topologyChanged(changes)
    }

    /// True on one event loop in the cluster: the main loop of the queue's preferred leader or owner.
    private func isPreferredGateway(of queue: QueueRecord) -> Bool {
        guard isMainLoop else { return false }
        switch queue.placement {
        case .quorum(_, let leader): return leader == node.nodeID
        case .transient(let owner, _, _): return owner == node.nodeID
        }
    }

    private func endForbiddenConsumers(where isConcerned: (GatewayConnection) -> Bool) {
        for connection in sortedConnections(where: isConcerned) { connection.permissionsChanged() }
    }

    package func closeConnections(named name: String, reason: String) {
        close(reason) { $0.endpoints.name == name }
    }

    private func close(_ reason: String, where isMeant: (GatewayConnection) -> Bool) {
        for connection in sortedConnections(where: isMeant) { connection.shutDown(reason) }
    }

    private func sortedConnections(where isMeant: (GatewayConnection) -> Bool) -> [GatewayConnection] {
        connections.values.filter(isMeant).sorted { $0.id < $1.id }
    }
}

extension GatewayConnection {
    fileprivate func isOf(_ user: String, in vhost: String) -> Bool {
        principal.isStoredUser(user) && self.vhost.hasSameBytes(as: vhost)
    }
}
