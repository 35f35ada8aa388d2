import Primitives
import Topology

/// Changes a shard's version of the metadata, and tells the shard's components what has changed.
struct MetadataEffects {
    private let shard: Shard

    init(_ shard: Shard) { self.shard = shard }

    /// Advances a worker shard past an entry or snapshot that the main shard has applied.
    func follow(_ step: TopologyStep) {
        invariant(!shard.isMain, "only a worker follows metadata versions")
        switch step {
        case .applied(let version):
            for applied in shard.topology.followWithoutRouting(version) {
                for change in applied.changes { perform(change, at: shard.topology.lastApplied) }
            }
        case .replaced(let newer):
            if newer.lastApplied > shard.topology.lastApplied { replace(by: newer, at: newer.lastApplied) }
        }
    }

    func apply(_ entry: Entry) {
        invariant(shard.isMain, "only the main shard applies the metadata log")
        var results: [TopologyApplied] = []
        let wasBelowFloor = !shard.topology.hasReachedFloor
        var unpublishedResults = withdrawReplayedVersion()
        shard.topology.apply(entry, into: &results)
        unpublishedResults += results
        if !unpublishedResults.isEmpty {
            shard.output.topologySteps.append(.applied(shard.topology.version(after: unpublishedResults)))
        }
        for applied in results {
            if applied.request.node == shard.node && applied.request.incarnation == shard.incarnation {
                shard.metadataProposer.requestApplied(applied.request.counter)
                if applied.outcome == .stale, let known = shard.topology.newestIncarnation(of: shard.node),
                    known > shard.incarnation
                {
                    shard.output.events.append(.staleIncarnation(by: known))
                }
            }
            for change in applied.changes { perform(change, at: entry.index) }
            shard.absences.noteRedeclaration(applied.outcome)
            shard.output.topologyApplied.append(applied)
        }
        if wasBelowFloor && shard.topology.hasReachedFloor { shard.metadataProposer.reachedFloor() }
        shard.metadataProposer.forwardDue()
    }

    /// During replay, removes this tick's last metadata version from the output and returns its results. The next entry
    /// can then mutate the records without copying them. Not done with workers, which need every version.
    private func withdrawReplayedVersion() -> [TopologyApplied] {
        guard shard.configuration.shards == 1, !shard.isMetadataCurrent,
            case .applied(let version)? = shard.output.topologySteps.last
        else { return [] }
        shard.output.topologySteps.removeLast()
        return version.applied
    }

    private func perform(_ change: TopologyChange, at index: LogIndex) {
        switch change {
        case .queueCreated(let record):
            shard.lifecycle.createIfAssigned(record)
            // During startup, a group may elect its leader before the metadata names its members.
            if let replica = shard.replicas[record.group] { shard.membership.reconcileIfNeeded(replica) }
        case .queueMembersChanged(let record):
            shard.lifecycle.createIfAssigned(record)
            if let replica = shard.replicas[record.group] { shard.membership.reconcileIfNeeded(replica) }
        case .queueLeft(let record, let nodes):
            if nodes.contains(shard.node) { shard.lifecycle.removeIfUnassigned(record, at: index) }
            // Wake the group's leader, so that it ends its completed membership change.
            if let replica = shard.replicas[record.group], replica.isReconciling { shard.enqueue(replica) }
        case .nodeRegistered(let record):
            shard.addressSnapshots.nodeRegistered(record.id, at: index)
            if shard.topologyLeader == shard.node && !shard.peerNodes.contains(record.id) && record.id != shard.node {
                shard.note(.nodeJoined(record.id))
            }
            shard.syncPeersWithMembers()
        case .nodeForgotten(let forgottenNode):
            if shard.topologyLeader == shard.node { shard.note(.nodeLeft(forgottenNode)) }
            shard.syncPeersWithMembers()
        case .zoneChanged:
            if let metadata = shard.replicas[.topology] { shard.membership.reconcileIfNeeded(metadata) }
        case .featureLevelRaised(let level):
            if shard.isMain { shard.output.events.append(.featureLevelRaised(level)) }
            if !shard.startHistories.isRecorded { shard.startHistories.write() }
            shard.peers.setNeedsNewLinks()
        case .queueDeleted(let record):
            shard.leaders.groupDeleted(record.group)
            shard.workers.groupDeleted(record.group)
            shard.removeReplica(record.group, at: index)
        case .directoryReplaced(let peer, let directoryID):
            shard.directories.directoryReplaced(of: peer, by: directoryID)
        case .directoryRetired(let peer, _):
            shard.directories.checkRetired(peer)
            if let metadata = shard.replicas[.topology] { shard.membership.reconcileIfNeeded(metadata) }
        case .nodeIncarnation(shard.node, shard.incarnation):
            if shard.lifecycle.hasGroupsAwaitingDescriptor { shard.lifecycle.hostAllQueues() }
            shard.lossRecovery.removeOrphans()
        case .replaced:
            shard.syncPeersWithMembers()
        default:
            break
        }
        for (_, service) in shard.services { service.metadataChanged(change) }
        switch change {
        case .nodeIncarnation(shard.node, shard.incarnation), .replaced: shard.lossRecovery.reportLosses()
        default: break
        }
    }

    func replace(by newer: Topology, at index: LogIndex) {
        let changes = shard.topology.changes(to: newer)
        let older = shard.topology
        let known = shard.isMetadataCurrent ? nil : Set(shard.groups)
        shard.topology = newer
        for change in changes { perform(change, at: index) }
        // Restore the groups whose member list on disk was damaged, because the new metadata may supply it.
        if shard.lifecycle.hasGroupsAwaitingDescriptor { shard.lifecycle.hostAllQueues() }
        if let known {
            for group in shard.groups where !known.contains(group) {
                shard.replicas[group].map(shard.readiness.markLagging)
            }
        }
        shard.lifecycle.removeDeleted(at: index)
        for replica in shard.allReplicas { shard.membership.reconcileIfNeeded(replica) }
        for peer in [shard.node] + shard.peerNodes {
            let previousDirectoryID =
                older.directoryID(of: peer) ?? shard.initialMembers.first { $0.node == peer }?.directoryID
            if let previousDirectoryID, let directoryID = newer.directoryID(of: peer),
                directoryID != previousDirectoryID
            {
                shard.directories.directoryReplaced(of: peer, by: directoryID)
            }
        }
        shard.directories.metadataRestored()
        shard.metadataProposer.metadataReplaced(by: newer)
        // Give the other threads the snapshot even if nothing visible changed: they need it to deduplicate requests.
        if newer.lastApplied != older.lastApplied { shard.output.topologySteps.append(.replaced(by: newer)) }
        guard !changes.isEmpty else { return }
        shard.output.topologyApplied.append(TopologyApplied(request: .none, outcome: .done, changes: changes))
    }
}
