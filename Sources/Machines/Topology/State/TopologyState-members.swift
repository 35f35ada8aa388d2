import HashTreeCollections
import Primitives

extension QueuePlacement {
    /// Drops the nodes that left the cluster while the declaration was in flight; nil if none remain.
    func filter(_ isMember: (NodeID) -> Bool) -> QueuePlacement? {
        guard case .quorum(let members, let leader) = self, !members.allSatisfy(isMember) else { return self }
        let remainingMembers = members.filter(isMember)
        guard let first = remainingMembers.first else { return nil }
        return .quorum(members: remainingMembers, preferredLeader: remainingMembers.contains(leader) ? leader : first)
    }
}

extension TopologyState {
    /// Whether a node is in the cluster. A node that never registered counts, because it may be an initial member.
    func isMember(_ node: NodeID) -> Bool { dataDirectories[node].map { $0.last?.isGone == false } ?? true }

    mutating func admitNode(_ record: NodeRecord, _ changes: inout [TopologyChange]) -> TopologyOutcome {
        let directoryRecords = dataDirectories[record.id] ?? []
        if let current = directoryRecords.last, !current.isGone {
            guard current.directoryID == record.directoryID else {
                return .invalid(
                    "node \(record.id.rawValue) is already a member with data directory \(current.directoryID), not "
                        + "\(record.directoryID)")
            }
            return .done
        }
        guard !directoryRecords.contains(where: { $0.directoryID == record.directoryID }) else {
            return .invalid(
                "data directory \(record.directoryID) of node \(record.id.rawValue) was removed from the cluster and "
                    + "cannot rejoin")
        }
        let size = dataDirectories.values.count { $0.last?.isGone == false }
        guard size < TopologyLimit.nodes else { return .invalid("a cluster has at most \(TopologyLimit.nodes) nodes") }
        guard size < TopologyLimit.replicas || rules.hasLargeClusters else {
            return .invalid("a cluster has at most \(TopologyLimit.replicas) nodes until all of them are upgraded")
        }
        lastID = max(lastApplied.rawValue, lastID + 1)
        dataDirectories[record.id] =
            directoryRecords + [DirectoryRecord(directoryID: record.directoryID, since: lastID)]
        nodes[record.id] = record
        changes.append(.nodeRegistered(record))
        return .done
    }

    mutating func forgetNode(
        _ node: NodeID, _ directoryID: DirectoryID, _ changes: inout [TopologyChange]
    ) -> TopologyOutcome {
        let directoryRecords = dataDirectories[node] ?? [DirectoryRecord(directoryID: directoryID, since: 0)]
        guard let current = directoryRecords.last, !current.isGone else { return .done }
        guard current.directoryID == directoryID else { return .stale }
        guard nodes.keys.contains(where: { $0 != node }) else {
            return .invalid("node \(node.rawValue) is the last node of the cluster")
        }
        let replicaCount = queueIDs.count {
            queue(id: $0).map { !$0.isTransient && $0.replica(on: node) != nil } ?? false
        }
        guard replicaCount == 0 else {
            return .invalid("node \(node.rawValue) still has replicas of \(replicaCount) queues")
        }
        removeTransientQueues(of: node, &changes)
        lastID = max(lastApplied.rawValue, lastID + 1)
        dataDirectories[node] = directoryRecords + [DirectoryRecord(directoryID: .gone, since: lastID)]
        nodes[node] = nil
        zones[node] = nil
        endDeparture(of: node)
        changes.append(.nodeForgotten(node))
        return .done
    }

    mutating func setQueueMembers(
        _ id: UInt64, _ members: [NodeID], preferredLeader: NodeID, _ changes: inout [TopologyChange]
    ) -> TopologyOutcome {
        guard var record = queue(id: id), !record.isTransient else { return .stale }
        guard (1...TopologyLimit.replicas).contains(members.count), members.contains(preferredLeader),
            zip(members, members.dropFirst()).allSatisfy({ $0 < $1 })
        else { return .invalid("a queue must have 1 to \(TopologyLimit.replicas) replicas, including its leader") }
        if let nonMember = members.first(where: { !isMember($0) }) {
            return .invalid("node \(nonMember.rawValue) is not in the cluster")
        }
        guard record.members != members || record.preferredLeader != preferredLeader else {
            return .queue(record, created: false)
        }
        lastID = max(lastApplied.rawValue, lastID + 1)
        let marksJoining = rules.marksJoiningReplicas
        // A replica that was already leaving may have lost its vote by now.
        let existingReplicas = record.replicas.map {
            QueueReplica(
                node: $0.node, since: $0.since, isLeaving: !members.contains($0.node),
                isJoining: marksJoining && ($0.isJoining || $0.isLeaving))
        }
        let addedReplicas = members.filter { record.replica(on: $0) == nil }.map {
            QueueReplica(node: $0, since: lastID, isJoining: marksJoining)
        }
        preferredLeaders[record.preferredLeader, default: 0] -= 1
        preferredLeaders[preferredLeader, default: 0] += 1
        placements.remove(record)
        record.membership = QueueMembership(
            revision: lastID, preferredLeader: preferredLeader,
            replicas: (existingReplicas + addedReplicas).sorted { $0.node < $1.node })
        hosts[Bytes(record.vhost)]?.update(record)
        invariant(record.members == members, "the replicas that are not leaving are exactly the requested members")
        placements.insert(record)
        changes.append(.queueMembersChanged(record))
        return .queue(record, created: false)
    }

    /// Drops the leaving replicas of `revision`. With `isCopied`, the joining replicas become full members.
    mutating func endMembershipChange(
        of id: UInt64, revision: UInt64, isCopied: Bool, _ changes: inout [TopologyChange]
    ) -> TopologyOutcome {
        guard var record = queue(id: id), let membership = record.membership, membership.revision == revision else {
            return .stale
        }
        guard !membership.isSettled else { return .done }
        record.membership?.replicas = membership.replicas.filter { !$0.isLeaving }.map {
            QueueReplica(node: $0.node, since: $0.since, isJoining: $0.isJoining && !isCopied)
        }
        hosts[Bytes(record.vhost)]?.update(record)
        changes.append(.queueLeft(record, by: membership.leaving))
        return .done
    }
}
