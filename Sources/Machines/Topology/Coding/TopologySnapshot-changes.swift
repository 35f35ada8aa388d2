import HashTreeCollections

extension Topology {
    /// The changes to report when the snapshot `newer` replaces this state: deleted queues, virtual hosts and users,
    /// then `.replaced`, which covers everything not listed, then new queues and membership changes. Empty if
    /// `generation` is unchanged.
    package func changes(to newer: Topology) -> [TopologyChange] {
        guard newer.generation != generation else { return [] }
        var changes: [TopologyChange] = []
        for queue in groups where newer.state.queue(id: queue.id) == nil { changes.append(.queueDeleted(queue)) }
        for host in virtualHosts where newer.virtualHost(host.name) == nil {
            changes.append(.virtualHostDeleted(host.name))
        }
        for user in users where newer.user(user.name) == nil { changes.append(.userDeleted(user.name)) }
        changes.append(.replaced)
        for queue in newer.groups {
            guard let oldQueue = state.queue(id: queue.id) else {
                changes.append(.queueCreated(queue))
                continue
            }
            guard oldQueue.membership != queue.membership else { continue }
            let removedReplicas = oldQueue.replicas.filter { queue.replica(on: $0.node)?.since != $0.since }
            if !removedReplicas.isEmpty || queue.membership?.isSettled == true {
                changes.append(.queueLeft(queue, by: removedReplicas.map(\.node)))
            }
            changes.append(.queueMembersChanged(queue))
        }
        return changes
    }

    /// Estimates the snapshot's size within a factor of about four, in time linear in the exchanges and users.
    package var approximateSnapshotSize: Int {
        var size = 64 + state.nodes.count * 96 + state.incarnations.count * 8
        for directoryRecords in state.dataDirectories.values { size += 4 + directoryRecords.count * 24 }
        size += state.requests.count * 526 + state.spools.size
        for queues in state.replaced.values { size += 18 + queues.count * 8 }
        for host in state.hosts.values {
            size += 64 + host.queues.count * 96
            size += host.policies.records.count * 128
            for exchange in host.exchanges.values { size += 64 + exchange.outgoing.count * 64 }
        }
        for user in state.users.values { size += 128 + (user.permissions.count + user.topics.count) * 64 }
        return size
    }
}
