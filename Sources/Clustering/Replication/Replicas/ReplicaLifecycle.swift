package import LogStore
import Primitives
import Raft
import Topology

/// Restores the replicas that the data directory holds, and creates and deletes replicas as the metadata requires.
package final class ReplicaLifecycle {
    private unowned let shard: Shard
    /// False if the data directory has lost records. They may have included any group's vote, so no replica may vote.
    let mayVote: Bool
    /// Groups that a committed command has removed from this data directory. Replaying their creation has no effect.
    private let removedGroups: Set<GroupID>
    /// Recovered groups whose creation record is damaged. They wait for the metadata to name their members.
    private var awaitingDescriptor: [GroupID: RecoveredGroup] = [:]
    /// Recovered groups of a kind that is not registered. A node with such groups must not start. Their logs are kept.
    package private(set) var unknownGroups: [UnknownGroupKind] = []
    package private(set) var recovery: RecoveryStatistics
    private var memberLists = SharedMemberLists()

    init(_ shard: Shard, _ recovered: RecoveredDirectory) {
        self.shard = shard
        mayVote = recovered.mayVote
        removedGroups = Set(recovered.removedGroups)
        recovery = RecoveryStatistics(
            recovered.groups.filter { shard.hosts($0.group) && !$0.isVolatile }, start: shard.now)
    }

    var hasGroupsAwaitingDescriptor: Bool { !awaitingDescriptor.isEmpty }

    // MARK: Restoring

    func restore(_ recovered: RecoveredGroup) {
        guard let created = recovered.created, let initialDescriptor = try? GroupDescriptor(decoding: created) else {
            awaitingDescriptor[recovered.group] = recovered
            return
        }
        let kind = initialDescriptor.kind(of: recovered.group)
        guard let stateType = shard.stateType(of: kind) else {
            awaitingDescriptor[recovered.group] = recovered
            unknownGroups.append(UnknownGroupKind(group: recovered.group, kind: kind))
            return
        }
        guard !initialDescriptor.isVolatile else {
            // A volatile group does not survive a restart, whether or not the local metadata shows its deletion yet.
            shard.barriers.add(.unneeded(recovered.retained + recovered.entries))
            shard.output.records.append(.groupRemoved(group: recovered.group, at: shard.topologyApplied))
            return
        }
        let replica = makeReplica(recovered.group, initialDescriptor, stateType, RestoredLog(recovered), recovered)
        shard.addReplica(replica)
        shard.campaigns.noteLeaderless(replica)
        writeRestored(replica)
        if !shard.idle.makeRestoredIdle(replica, among: recovery.groups.count) {
            shard.campaigns.scheduleFirst(replica)
        }
    }

    /// - Parameters:
    ///   - recovered: the state recovered from the node log; nil for a group that is new here.
    ///   - losses: the members of a new group that are already known to be lost.
    private func makeReplica(
        _ group: GroupID, _ initialDescriptor: GroupDescriptor, _ stateType: any GroupState.Type,
        _ restored: RestoredLog,
        _ recovered: RecoveredGroup?,
        losses: [GroupDescriptor.Member] = []
    ) -> Replica {
        var restored = restored
        var state: (any GroupState)? = stateType.initial
        if let snapshot = recovered?.snapshot {
            do {
                state = try stateType.init(decompressing: snapshot.bytes, at: snapshot.index)
            } catch {
                // Without its snapshot the replica cannot apply its log. It must not lead until a leader sends another.
                shard.output.events.append(.snapshotUnreadable(group, "\(error)"))
                state = nil
                restored.mayLead = false
            }
        }
        let metadata = recovered.flatMap { $0.configuration == nil ? nil : ReplicaMetadata(storedIn: $0) }
        let storedUnverified = metadata?.unverified ?? .none
        // If the disk lost acknowledged entries, the replica may not vote until its commit index has passed them.
        var unverified = UnverifiedLogRange(
            transferredThrough: storedUnverified.transferredThrough,
            lostThrough: max(storedUnverified.lostThrough, recovered?.lostThrough ?? .zero))
        // Entries after a gap in the log mean that records were lost, unless a snapshot transfer wrote those entries.
        if let recovered, storedUnverified.transferredThrough == .zero {
            unverified.lostThrough = max(unverified.lostThrough, recovered.orphanedEntriesThrough)
        }
        // A log range may still be marked as untrusted although a snapshot has replaced it, if the node crashed in
        // between. Clear the mark, unless the log after the snapshot is incomplete too.
        if unverified.through <= restored.snapshotIndex && restored.mayVote { unverified = .none }
        // An interrupted snapshot transfer can leave decreasing terms in the log, which then do not indicate damage.
        let hasOrderedTerms = restored.mayVote || (unverified != .none && recovered?.mayVoteAfterCatchUp ?? false)
        restored.mayVote = hasOrderedTerms && unverified.lostThrough == .zero
        restored.isLogVerified = unverified == .none
        let log = TermLog(restored)
        let configurations = metadata?.configurations(base: restored.snapshotIndex) { log.term(at: $0) } ?? []
        let threshold = shard.configuration.snapshotThreshold
        let replica = Replica(
            group: group, initialDescriptor: memberLists.share(initialDescriptor), stateType: stateType,
            configurations: configurations,
            losses: metadata?.losses ?? losses,
            node: shard.node, directoryID: shard.directoryID, restored: restored,
            locations: EntryLocations(
                base: restored.snapshotIndex, retained: recovered?.retained ?? [],
                entries: recovered?.usableEntries ?? []),
            snapshotThreshold: threshold + Int(shard.random.next(below: UInt64(max(threshold, 1)))), now: shard.now)
        if let state { shard.restoreMachine(state, at: restored.snapshotIndex, into: replica) }
        // Record on disk now which entries and members were lost, before log compaction removes the evidence.
        if storedUnverified != unverified || !losses.isEmpty { replica.needsMetadataWrite = true }
        // Erase stored configurations that are not in the log. Once a snapshot passed them, they would look committed.
        if let metadata, metadata.installation != nil || metadata.configurations != configurations {
            replica.needsMetadataWrite = true
        }
        replica.snapshots.replacesLog = recovered?.snapshot?.replacesLog ?? false
        replica.verification = LogVerification(
            unverified, isResolvable: hasOrderedTerms, term: replica.raft.term, now: shard.now)
        if replica.verification.isWaiting { shard.activate(replica) }
        if let recovered {
            shard.repair.noteDamage(of: recovered, replica)
            replica.isCatchingUp = true
            noteReplay(replica, 0)
        }
        return replica
    }

    /// Writes the records that make the disk agree with a newly restored or created replica.
    private func writeRestored(_ replica: Replica) {
        if replica.needsMetadataWrite { shard.writeReplicaMetadata(replica) }
        guard replica.unverified.transferredThrough > .zero else { return }
        // An interrupted snapshot transfer may have left stale entries on disk beyond the log's end. Truncate them, or
        // a later restart would take them for part of the log once it has grown up to their index.
        shard.output.records.append(.truncate(group: replica.group, from: replica.raft.lastIndex.next))
    }

    /// Counts applied entries that recovery found, and ends the replica's replay after the last one.
    func noteReplay(_ replica: Replica, _ count: Int) {
        recovery.replayed(replica.group, count)
        // Entries that a leader has truncated will never be applied.
        guard let found = recovery[replica.group],
            replica.applied >= min(found.lastIndex, replica.raft.lastIndex)
        else { return }
        replica.isCatchingUp = false
        if replica.knownLeader != nil { shard.eligibilityChanged(replica) }
        recovery.caughtUp(
            replica.group, leader: found.lastIndex > found.snapshotIndex ? replica.knownLeader : nil, now: shard.now)
    }

    func noteRepaired(_ group: GroupID) { recovery.repaired(group) }

    // MARK: Creating

    /// Creates a replica, with an empty log unless the disk held one. Its creation record is written first. If
    /// `initialDescriptor` lists this node with another directory, the replica is no member until a leader adds it.
    func create(_ group: GroupID, _ initialDescriptor: GroupDescriptor) {
        guard shard.replicas[group] == nil, let stateType = shard.stateType(of: initialDescriptor.kind(of: group)),
            !unknownGroups.contains(where: { $0.group == group })
        else { return }
        let known = awaitingDescriptor.removeValue(forKey: group)
        // If the disk has lost records, this seemingly new replica may have voted before, so it must not vote now. A
        // non-durable group is exempt, because it never survives a restart.
        let isNew = mayVote || initialDescriptor.isVolatile
        let restored = known.map { RestoredLog($0) } ?? RestoredLog(mayVote: isNew, mayLead: isNew)
        // Some initial members may have been lost before the local metadata learned of this group.
        let lost = Set(
            initialDescriptor.members.filter { shard.lossRecovery.isLost($0.directoryID, of: $0.node) }.map(\.node))
        let losses = known?.configuration == nil ? initialDescriptor.losses(of: lost) ?? [] : []
        let replica = makeReplica(group, initialDescriptor, stateType, restored, known, losses: losses)
        shard.addReplica(replica)
        if !shard.isMetadataCurrent || known != nil { shard.readiness.markLagging(replica) }
        shard.write(.groupCreated(group: group, initialDescriptor.encoded()), of: replica)
        shard.output.events.append(.replicaCreated(group))
        writeRestored(replica)
        if group == .topology && !replica.isVoter { shard.readiness.beginRejoining() }
        if replica.isVoter && initialDescriptor.preferredLeader == shard.node {
            shard.campaigns.campaignAtOnce(replica)
        } else {
            shard.campaigns.scheduleFirst(replica)
        }
    }

    /// Creates the replicas that the metadata names and that do not exist here.
    func hostAllQueues() {
        for record in shard.topology.groups { createIfAssigned(record) }
    }

    func createIfAssigned(_ record: QueueRecord) {
        guard shard.hosts(record.group) else { return }
        removeIfUnassigned(record, at: shard.topology.lastApplied)
        guard let assignedReplica = record.replica(on: shard.node), shard.replicas[record.group] == nil,
            // If the group's creation record on disk is damaged, wait for up-to-date metadata to supply its members.
            awaitingDescriptor[record.group] == nil || shard.isMetadataCurrent,
            // Startup replays old metadata, which lists replicas that have since been deleted.
            assignedReplica.since > 0 || !removedGroups.contains(record.group),
            // At startup, create no replica until those on disk have been restored.
            !shard.initialMembers.isEmpty, let initialDescriptor = initialDescriptor(of: record)
        else { return }
        create(record.group, initialDescriptor)
    }

    /// Returns the initial members of a queue's group, which are the same on every node. Returns nil for a
    /// non-replicated, transient queue that was declared before this node restarted.
    private func initialDescriptor(of record: QueueRecord) -> GroupDescriptor? {
        switch record.placement {
        case .transient(_, let incarnation, _):
            guard incarnation == shard.incarnation else { return nil }
            return GroupDescriptor(
                members: [GroupDescriptor.Member(node: shard.node, directoryID: shard.directoryID)],
                preferredLeader: shard.node,
                isVolatile: true)
        case .quorum(let nodes, let preferred):
            // If the metadata has no data directory for a node, use the one from the cluster's initial members.
            let members = nodes.compactMap { node -> GroupDescriptor.Member? in
                let known = shard.topology.directoryID(of: node, at: record.group)
                guard let directoryID = known ?? shard.initialMembers.first(where: { $0.node == node })?.directoryID,
                    !directoryID.isAwaited
                else { return nil }
                return GroupDescriptor.Member(node: node, directoryID: directoryID)
            }
            guard (1...RaftLimits.voters).contains(members.count) else { return nil }
            return GroupDescriptor(
                members: members, preferredLeader: preferred, revision: record.replica(on: shard.node)?.since ?? 0,
                kind: record.isMQTTStore ? .mqttStore : .queue)
        }
    }

    // MARK: Deleting

    /// Deletes a queue's local replica if the queue's metadata `record` no longer lists it. Startup replays old
    /// metadata, so a record from before the replica was added is ignored.
    func removeIfUnassigned(_ record: QueueRecord, at index: LogIndex) {
        guard let replica = shard.replicas[record.group], replica.identity.since <= record.membershipRevision,
            !record.isTransient, record.replica(on: shard.node)?.since != replica.identity.since
        else { return }
        shard.barriers.forget(record.group)
        shard.removeReplica(record.group, at: index)
        // Redirect this node's clients to the leader that another node has announced.
        if let announced = shard.leaders.announcedLeader(of: record.group) {
            shard.output.leaderChanges.append((record.group, announced.node, announced.term))
        }
    }

    /// Removes the replicas of groups that are deleted according to the metadata snapshot at `index`. They can be left
    /// over if the node crashed before writing their removal, or if the snapshot made it skip the deleting entry.
    func removeDeleted(at index: LogIndex) {
        for group in shard.groups where group != .topology && shard.topology.isDeleted(group) {
            shard.removeReplica(group, at: index)
        }
        for group in shard.groups {
            if let record = shard.topology.queue(group: group) { removeIfUnassigned(record, at: index) }
        }
        for group in awaitingDescriptor.keys.sorted() where shard.topology.isDeleted(group) {
            if let log = awaitingDescriptor.removeValue(forKey: group) {
                shard.barriers.add(.unneeded(log.retained + log.entries))
            }
            shard.output.records.append(.groupRemoved(group: group, at: index))
        }
    }

    // MARK: Reclaiming the node log

    /// Tells log compaction which of these entries are still needed. Flush the shard first, so that an entry is never
    /// dropped before the snapshot or truncation that made it obsolete is in the log.
    package func isLive(_ locations: [EntryLocation]) -> [Bool] {
        locations.map { shard.replicas[$0.group]?.needs($0) ?? awaitingDescriptor[$0.group]?.needs($0) ?? false }
    }

    /// Switches to the durable copies that log compaction has made of entries, and releases the originals.
    package func relocated(_ relocations: [Relocation]) {
        shard.workers.enqueue(.relocated(relocations))
        for relocation in relocations where shard.hosts(relocation.from.group) {
            let from = relocation.from
            let to = relocation.to
            let isMoved =
                shard.replicas[from.group]?.move(from, to: to) ?? awaitingDescriptor[from.group]?.move(from, to: to)
                ?? false
            shard.release(isMoved ? from : to)
        }
    }
}

extension Replica {
    func needs(_ location: EntryLocation) -> Bool {
        if locations.holds(location) || reception.needs(location) { return true }
        // Also keep an entry that is on disk but whose write completion has not been handled yet.
        return location.index >= locations.end && raft.term(at: location.index) == location.term
    }

    func move(_ location: EntryLocation, to copy: EntryLocation) -> Bool {
        // A snapshot being installed may refer to the same entry as the log, so update both locations.
        let movedInLog = locations.move(location, to: copy)
        let movedInSnapshot = reception.move(location, to: copy)
        return movedInLog || movedInSnapshot
    }
}

extension RecoveredGroup {
    private static var locationLists: [WritableKeyPath<Self, [EntryLocation]>] { [\.entries, \.retained] }

    fileprivate func needs(_ location: EntryLocation) -> Bool {
        RecoveredGroup.locationLists.contains { self[keyPath: $0].position(of: location) != nil }
    }

    fileprivate mutating func move(_ location: EntryLocation, to copy: EntryLocation) -> Bool {
        for list in RecoveredGroup.locationLists {
            guard let position = self[keyPath: list].position(of: location) else { continue }
            self[keyPath: list][position] = copy
            return true
        }
        return false
    }
}
