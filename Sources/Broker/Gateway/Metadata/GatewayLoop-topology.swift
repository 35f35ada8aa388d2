import Primitives
package import Topology

extension GatewayLoop {
    package func topologyChanged(_ changes: [TopologyChange]) {
        invalidateCaches(after: changes)
        metadataWork.filters.topologyChanged(changes)
        freshness.note(changes, in: node.topology)
        for feature in features { feature.topologyChanged(changes) }
        lease.topologyChanged(changes)
        alarms.topologyChanged()
        for change in changes {
            switch change {
            case .virtualHostDeleted(let name):
                close("vhost '\(name)' is down") { $0.vhost.hasSameBytes(as: name) }
                statistics.endedByVirtualHost[Bytes(name)] = nil
            case .userDeleted(let name): close("user '\(name)' is deleted") { $0.principal.isStoredUser(name) }
            case .permissionsSet(let record): endForbiddenConsumers { $0.belongsTo(record.user, in: record.vhost) }
            case .permissionsCleared(let user, let vhost): endForbiddenConsumers { $0.belongsTo(user, in: vhost) }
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

    private func endForbiddenConsumers(where isAffected: (GatewayConnection) -> Bool) {
        for connection in sortedConnections(where: isAffected) { connection.permissionsChanged() }
    }

    package func closeConnections(named name: String, reason: String) {
        close(reason) { $0.endpoints.name == name }
    }

    private func close(_ reason: String, where matches: (GatewayConnection) -> Bool) {
        for connection in sortedConnections(where: matches) { connection.shutDown(reason) }
    }

    private func sortedConnections(where matches: (GatewayConnection) -> Bool) -> [GatewayConnection] {
        connections.values.filter(matches).sorted { $0.id < $1.id }
    }
}

extension GatewayConnection {
    fileprivate func belongsTo(_ user: String, in vhost: String) -> Bool {
        principal.isStoredUser(user) && self.vhost.hasSameBytes(as: vhost)
    }
}
