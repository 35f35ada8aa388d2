import Primitives
import QuorumQueue
import Replication
import Topology

extension Checker {
    func apply(metadata entry: Entry) {
        // Until this feature is enabled, a repeated request may take effect twice.
        let isOnce = topology.isEnabled(.singleRequests)
        let earlier = simulation.plan.shard.healing.after == nil ? nil : topology
        var moved: [GroupID: QueueRecord] = [:]
        for applied in topology.apply(entry) {
            let hasChanged = !applied.changes.isEmpty && applied.request != .none
            for case .storeReplaced(let node, let store) in applied.changes {
                checkReplacement(of: node, by: store)
                simulation.storeReplaced(of: node)
            }
            for case .queueCreated(let queue) in applied.changes where simulation.options.operatorRole != nil {
                simulation.cluster.operatorChecks.created(queue, by: entry, in: simulation)
            }
            for case .queueDeleted(let queue) in applied.changes where LeasedQueues.contains(queue) {
                checkEnd(of: queue)
            }
            for case .queueMembersChanged(let queue) in applied.changes {
                guard let earlier,
                    let old = moved.updateValue(queue, forKey: queue.group) ?? earlier.queue(group: queue.group)
                else { continue }
                simulation.cluster.healing.check(queue, changedBy: applied.request, from: old.members, in: simulation)
            }
            if isOnce && hasChanged { checkFirst(applied.request, entry.index) }
            simulation.rounds.applied(applied)
            simulation.refusals.observe(applied.changes, at: entry.index)
            simulation.applications?.tenant.observe(applied.changes, in: topology)
        }
        for feature in [ClusterFeature.queueTypes, .untypedQueueDefaults] where enabledAt[feature] == nil {
            if topology.isEnabled(feature) { enabledAt[feature] = entry.index }
        }
        if let difference = simulation.rounds.difference(in: topology) { fail("metadata", difference) }
    }

    /// Checks that an auto-delete or expiring queue was sealed against new consumers before its deletion.
    private func checkEnd(of queue: QueueRecord) {
        simulation.coverage.add(.endedLease)
        guard let model = models[queue.group], model.behaviour.sealsBeforeAutoDeletion, !model.isSealed else { return }
        fail("queues in use stay", "\(queue.name), \(queue.group), is deleted and may have consumers")
    }

    /// Checks that a queue's rules match its type, once the leader can know the type.
    func checkType(_ model: QueueModel, of group: GroupID) {
        guard let queue = topology.queue(group: group), queue.followsType,
            let since = enabledAt[topology.hasClassicDefaults(queue) ? .untypedQueueDefaults : .queueTypes],
            model.rulesIndex >= max(since, LogIndex(queue.id)),
            model.rules.isClassic != (queue.hasClassicRules || topology.hasClassicDefaults(queue))
        else { return }
        fail("types of queues", "\(queue.name), a \(queue.type.rawValue) queue, has other rules")
    }

    private func checkFirst(_ request: TopologyRequestID, _ index: LogIndex) {
        if let known = changed.updateValue(index, forKey: request) {
            fail("requests once", "\(request) has changed the metadata at \(known) and at \(index)")
        }
    }
}
