import Primitives
import QuorumQueue
import Replication
import Topology

/// Applies the committed metadata entries to a reference `Topology`, and checks each change.
final class MetadataChecker: SimulationComponent {
    unowned let simulation: Simulation
    private(set) var topology = Topology()
    private var appliedRequests: [TopologyRequestID: LogIndex] = [:]
    private var everUnmounted: Set<DirectoryID> = []

    init(_ simulation: Simulation) { self.simulation = simulation }

    func unmounted(_ directoryID: DirectoryID) { everUnmounted.insert(directoryID) }

    /// Rebuilds the topology from the entries that have survived the loss of a majority.
    func rewind(to entries: ArraySlice<Entry>) {
        queueChecker.recordUnroutableTargets()
        topology = Topology()
        for entry in entries { _ = topology.apply(entry) }
        appliedRequests = appliedRequests.filter { $0.value <= topology.lastApplied }
    }

    func apply(_ entry: Entry) {
        queueChecker.recordUnroutableTargets()
        let topologyBefore = plan.shard.healing.after == nil ? nil : topology
        var movedQueues: [GroupID: QueueRecord] = [:]
        for applied in topology.apply(entry) {
            let hasChanged = !applied.changes.isEmpty && applied.request != .none
            if hasChanged && !topology.hasReachedFloor {
                fail(Releases.floorInvariant, "\(entry.index) changes the metadata")
            }
            for case .directoryReplaced(let node, let directoryID) in applied.changes {
                checkReplacement(of: node, by: directoryID)
                directories.directoryReplaced(of: node)
            }
            for case .queueCreated(let queue) in applied.changes where options.operatorRole != nil {
                cluster.operatorChecks.created(queue, by: entry, in: simulation)
            }
            for case .queueDeleted(let queue) in applied.changes where LeasedQueues.contains(queue) {
                checkAutoDeletion(of: queue)
            }
            for case .queueMembersChanged(let queue) in applied.changes {
                guard let topologyBefore,
                    let previous = movedQueues.updateValue(queue, forKey: queue.group)
                        ?? topologyBefore.queue(group: queue.group)
                else { continue }
                cluster.healing.check(queue, changedBy: applied.request, from: previous.members, in: simulation)
            }
            if hasChanged { checkAppliedOnce(applied.request, entry.index) }
            simulation.rounds.applied(applied)
            simulation.refusals.observe(applied.changes, at: entry.index)
            simulation.applications?.tenant.observe(applied.changes, in: topology)
        }
        if let difference = simulation.rounds.difference(in: topology) { fail("metadata", difference) }
    }

    /// Checks that an auto-delete or expiring queue was sealed against new consumers before its deletion.
    private func checkAutoDeletion(of queue: QueueRecord) {
        simulation.coverage.add(.autoDeletedQueue)
        guard let model = queueChecker.models[queue.group], !model.isSealed
        else { return }
        fail("queues in use stay", "\(queue.name), \(queue.group), is deleted and may have consumers")
    }

    /// Checks that a queue's rules match its type, once the leader can know the type.
    func checkType(_ model: QueueModel, of group: GroupID) {
        guard let queue = topology.queue(group: group), model.rulesIndex >= LogIndex(queue.id),
            model.rules.isClassic != (queue.hasClassicRules || topology.hasClassicDefaults(queue))
        else { return }
        fail("types of queues", "\(queue.name), a \(queue.type.rawValue) queue, has other rules")
    }

    private func checkAppliedOnce(_ request: TopologyRequestID, _ index: LogIndex) {
        if let earlierIndex = appliedRequests.updateValue(index, forKey: request) {
            fail("requests once", "\(request) has changed the metadata at \(earlierIndex) and at \(index)")
        }
    }

    /// Checks that the metadata replaces a node's data directory only if that was lost or unmounted.
    private func checkReplacement(of node: NodeID, by directoryID: DirectoryID) {
        guard let previous = topology.dataDirectories(of: node).dropLast().last?.directoryID, !previous.isAwaited,
            !directoryID.isAwaited,
            !everUnmounted.contains(previous)
        else { return }
        fail("replacement", "\(node) is recorded with \(directoryID), but never lost \(previous)")
    }
}

extension Topology {
    /// Looks up a queue of the default virtual host, which most workloads use.
    func queue(_ name: String) -> QueueRecord? { queue(name, vhost: "/") }
}
