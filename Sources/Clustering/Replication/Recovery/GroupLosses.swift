package import LogStore
package import Primitives
import Raft

/// The local state of a group that has permanently lost members, and what the group needs to recover.
///
/// Survivors that are not a majority cannot elect a leader. A record on each (`ReplicaMetadata.losses`) then demotes
/// just enough lost voters to make the survivors a majority. The first election therefore needs every survivor, and
/// Raft's election restriction selects the most up-to-date log. No log entry is changed.
package struct GroupLosses: Sendable {
    package enum QuorumState: Hashable, Sendable {
        /// The survivors are a majority, and hold elections as usual.
        case keepsQuorum
        /// The surviving voters are a minority. Each must store ``GroupLosses/metadata``, which demotes lost voters.
        case needsRecovery
        /// This replica's log is damaged or may be incomplete, so it cannot take a full part in elections. The other
        /// surviving voters are not a majority without it.
        case isDamaged
    }

    package let group: GroupID
    /// The group's voters and permanent learners according to this data directory, sorted.
    package let members: [NodeID]
    /// The members that are not lost, sorted. They include this node.
    package let survivors: [NodeID]
    package let lastTerm: Term
    /// The index of the last local entry; zero if there is none.
    package let lastIndex: LogIndex
    /// The snapshot index, up to which the log is known to be committed. Later entries may be committed too.
    package let committed: LogIndex
    package let quorumState: QuorumState
    /// The replica's metadata with the lost members; nil if it needs no change.
    package let metadata: ReplicaMetadata?

    /// - Parameters:
    ///   - recovered: the group's state in the data directory.
    ///   - directoryID: the data directory's identity.
    ///   - lost: the nodes whose data directories are permanently lost.
    /// - Returns: nil if the losses do not affect the group, or if this directory is not a surviving voter.
    package init?(_ recovered: RecoveredGroup, directoryID: DirectoryID, lost: Set<NodeID>) {
        guard let created = recovered.created, let initialDescriptor = try? GroupDescriptor(decoding: created),
            !initialDescriptor.isVolatile
        else { return nil }
        let restored = RestoredLog(recovered)
        let log = TermLog(restored)
        var metadata = ReplicaMetadata(storedIn: recovered)
        let configurations = metadata.configurations(base: restored.snapshotIndex) { log.term(at: $0) }
        let descriptor = (configurations.last?.descriptor ?? initialDescriptor)
            .after(metadata.losses, in: recovered.group, on: directoryID)
        // Forget members declared lost earlier once all have left the group. Their nodes may be back with new disks.
        let recentDescriptors =
            configurations.isEmpty ? [initialDescriptor] : configurations.suffix(2).map(\.descriptor)
        let memberDirectories = Set(recentDescriptors.flatMap(\.members).map(\.directoryID))
        if !metadata.losses.contains(where: { memberDirectories.contains($0.directoryID) }) { metadata.losses = [] }
        // A permanent learner may have the longest log, so all members take part in the recovery of its group.
        let hasLearners = descriptor.hasPermanentLearners(in: recovered.group)
        let voters = descriptor.members.filter { hasLearners || $0.role == .voter }
        let survivingVoters = voters.filter { !lost.contains($0.node) }
        // An operator may declare more nodes lost before the group has recovered from the first ones.
        let hasNewLosses = !metadata.losses.isEmpty && !lost.isSubset(of: metadata.losses.map(\.node))
        guard survivingVoters.count < voters.count || hasNewLosses,
            survivingVoters.contains(where: { $0.directoryID == directoryID })
        else { return nil }
        group = recovered.group
        members = voters.map(\.node)
        survivors = survivingVoters.map(\.node)
        lastTerm = log.lastTerm
        lastIndex = restored.lastIndex
        committed = restored.snapshotIndex
        let losses =
            hasLearners
            ? descriptor.lostMembers(on: lost, after: metadata.losses) : descriptor.losses(of: lost) ?? []
        guard !losses.isEmpty || hasNewLosses else {
            quorumState = .keepsQuorum
            self.metadata = nil
            return
        }
        // Forget a disk declared lost earlier if it has left the group. Keep declarations that cover a whole node.
        metadata.losses.removeAll { loss in
            loss.directoryID != .anyDirectory(of: loss.node)
                && !descriptor.members.contains { $0.directoryID == loss.directoryID }
        }
        metadata.losses += losses
        // Record every lost node, even one that is no voter here, or the replica would wait for it before campaigning.
        let unrecordedNodes = lost.filter { node in !metadata.losses.contains { $0.node == node } }.sorted()
        metadata.losses += unrecordedNodes.map {
            GroupDescriptor.Member(node: $0, directoryID: .anyDirectory(of: $0), role: .learner)
        }
        let unverifiedEnd = max(metadata.unverified.through, recovered.orphanedEntriesThrough)
        let isIntact = restored.mayVote && restored.mayLead && unverifiedEnd <= restored.snapshotIndex
        quorumState = isIntact ? .needsRecovery : .isDamaged
        self.metadata = metadata
    }
}

extension DirectoryID {
    /// A wildcard that stands for any data directory of a node.
    static func anyDirectory(of node: NodeID) -> DirectoryID {
        DirectoryID(high: .max, low: .max - UInt64(node.rawValue))
    }
}

extension GroupDescriptor {
    /// Returns the voters on lost nodes, with just enough of them demoted to learners to make the survivors a majority.
    /// Returns nil if the survivors already are a majority, or if there are none.
    package func losses(of lost: Set<NodeID>) -> [Member]? {
        let voters = members.filter { $0.role == .voter }
        var lostVoters = voters.filter { lost.contains($0.node) }
        let survivors = voters.count - lostVoters.count
        guard survivors > 0, lostVoters.count >= survivors else { return nil }
        for position in lostVoters.indices.dropLast(survivors - 1) { lostVoters[position].role = .learner }
        return lostVoters
    }

    /// For a group with permanent learners, returns the members on lost nodes that are not in `earlierLosses`. Returns
    /// none if the group keeps its quorum and is not being recovered. All are returned as voters, because
    /// `after(_:in:on:)` assigns the roles in such a group.
    fileprivate func lostMembers(on lost: Set<NodeID>, after earlierLosses: [Member]) -> [Member] {
        let isRecovering = members.contains { member in earlierLosses.contains { $0.directoryID == member.directoryID }
        }
        guard isRecovering || lacksQuorum(without: { lost.contains($0.node) }) else { return [] }
        let lostVoters = members.filter { lost.contains($0.node) }.map {
            Member(node: $0.node, directoryID: $0.directoryID)
        }
        return lostVoters.filter { !earlierLosses.contains($0) }
    }

    private func lacksQuorum(without isLost: (Member) -> Bool) -> Bool {
        let voters = members.filter { $0.role == .voter }
        return voters.count { !isLost($0) } < majority(of: voters.count)
    }

    /// Returns the configuration that the replica in `directoryID` uses. If a group with permanent learners has lost
    /// its quorum, each survivor regards itself as the only voter, and `LossRecovery` lets just one of them campaign.
    func after(_ losses: [Member], in group: GroupID, on directoryID: DirectoryID) -> GroupDescriptor {
        guard !losses.isEmpty, hasPermanentLearners(in: group),
            members.contains(where: { $0.directoryID == directoryID }),
            lacksQuorum(without: { member in losses.contains { $0.directoryID == member.directoryID } })
        else { return after(losses) }
        var next = self
        for position in next.members.indices {
            next.members[position].role = members[position].directoryID == directoryID ? .voter : .learner
        }
        return next
    }

    /// Returns this configuration with permanently lost voters demoted to learners, as `losses` specifies.
    package func after(_ losses: [Member]) -> GroupDescriptor {
        guard !losses.isEmpty else { return self }
        var next = self
        for position in next.members.indices {
            let member = next.members[position]
            for loss in losses
            where loss.node == member.node && loss.directoryID == member.directoryID && loss.role == .learner {
                next.members[position].role = .learner
            }
        }
        return next
    }
}
