package import LogStore
package import Primitives
import Raft

/// Lets the simulator and tests inspect a shard's replicas and force rare operations.
package struct ShardInspector {
    private let shard: Shard

    init(_ shard: Shard) { self.shard = shard }

    #if TEST_HOOKS
        package func checkInvariants(of group: GroupID) -> String? { shard.replicas[group]?.checkInvariants() }
    #endif

    /// Returns the group's Raft configurations in log order, from the one at the snapshot index to the current one.
    package func configurations(of group: GroupID) -> [GroupConfiguration] {
        shard.replicas[group]?.configurations ?? []
    }

    /// On a leader, returns the index up to which a member's acknowledgements count towards a commit.
    package func commitMatch(of member: NodeID, in group: GroupID) -> LogIndex? {
        shard.replicas[group]?.raft.progress(of: member)?.commitMatch
    }

    /// Returns the term of an entry; nil beyond the log.
    package func term(of group: GroupID, at index: LogIndex) -> Term? { shard.replicas[group]?.raft.term(at: index) }

    /// Returns the last index that the group's newest snapshot covers; zero without one.
    package func base(of group: GroupID) -> LogIndex { shard.replicas[group]?.locations.base ?? .zero }

    /// Returns the size of the entries that the group's state refers to.
    package func neededBytes(of group: GroupID) -> Int {
        guard let replica = shard.replicas[group], let machine = replica.machine?.state else { return 0 }
        return replica.locations.byteCount(in: machine.liveIndices)
    }

    package func stateSize(of group: GroupID) -> Int {
        shard.replicas[group]?.machine?.state.approximateSnapshotSize ?? 0
    }

    /// Returns the entries that the group's state refers to and that are neither in memory nor on disk.
    package func missingEntries(of group: GroupID) -> [LogIndex] {
        guard let replica = shard.replicas[group], let machine = replica.machine?.state else { return [] }
        var missing: [LogIndex] = []
        for range in machine.liveIndices {
            for index in range.lowerBound.rawValue...range.upperBound.rawValue {
                let index = LogIndex(index)
                if replica.locations[index] == nil && replica.tail[index] == nil { missing.append(index) }
            }
        }
        return missing
    }

    package func entryInMemory(of group: GroupID, at index: LogIndex) -> Entry? {
        shard.replicas[group]?.entry(at: index, for: .apply)
    }

    package func locations(of group: GroupID) -> [EntryLocation] {
        var found: [EntryLocation] = []
        shard.replicas[group]?.locations.forEach { found.append($0) }
        return found
    }

    package func location(of group: GroupID, at index: LogIndex) -> EntryLocation? {
        shard.replicas[group]?.locations[index]
    }

    package func mayBeRead(_ location: EntryLocation) -> Bool {
        shard.replicas[location.group]?.mayBeRead(location.index) ?? false
    }

    package func damagedEntries(of group: GroupID) -> [LogIndex: Term?] { shard.replicas[group]?.damaged.terms ?? [:] }

    package func isReplaying(_ group: GroupID) -> Bool { shard.replicas[group]?.hasReplayBacklog ?? false }

    /// The bytes of entries in memory, counted from the buffers themselves and not from their budgets.
    package var memoryUse: ShardMemoryUse {
        var use = ShardMemoryUse(undurable: shard.barriers.entryBytes, reading: shard.entryLoader.readingBytes)
        for replica in shard.allReplicas {
            use.cached += replica.tail.byteCount
            for buffer in replica.readBuffers.values { use.readBuffers += buffer.byteCount }
        }
        return use
    }

    // MARK: Forcing rare operations

    /// Makes the leader remove a member, if the group can safely lose it, and add it again immediately.
    package func dismiss(_ member: NodeID, from group: GroupID) {
        shard.replicas[group].map(shard.idle.wake)
        guard let replica = shard.replicas[group], replica.isServing || replica.raft.planted(.changeBeforeBarrier),
            replica.descriptor.member(member) != nil, shard.memberProgress.hasQuorumWithout(member, replica)
        else { return }
        var next = replica.descriptor
        next.members.removeAll { $0.node == member }
        shard.proposeConfiguration(replica, to: next)
        shard.membership.reconcileIfNeeded(replica)
    }

    /// Makes the leader start a leadership transfer to `member`, or abort the transfer if `member` is nil.
    package func transfer(_ group: GroupID, to member: NodeID?) {
        guard let replica = shard.replicas[group], replica.isLeader else { return }
        guard let member else {
            replica.abortTransfer()
            return shard.enqueue(replica)
        }
        shard.step(replica) { _ = $0.transfer(to: member, into: &$1) }
    }
}

extension Shard {
    package var inspector: ShardInspector { ShardInspector(self) }
    package var groupsBeingCopied: [GroupID] { idle.inUse.filter(memberProgress.isCopying).map(\.group) }

    /// How long commits and elections took, on all shards.
    package var times: ShardTimes {
        workers.fromAll(\.reports.times).reduce(into: ShardTimes()) { sum, times in
            sum.commits = sum.commits + times.commits
            sum.elections = sum.elections + times.elections
            sum.failovers = sum.failovers + times.failovers
        }
    }
}

#if TEST_HOOKS
    extension Shard {
        /// Injects a deliberate Raft bug into every existing replica, for the simulator.
        package func plantInReplicas(_ bug: PlantedBug) {
            for group in groups { replicas[group]?.plant(bug) }
        }

        package func plant(_ bug: PlantedBug) {
            planted.activeBug = bug
            guard bug == .survivorsNotHeard else { return }
            lossRecovery.assumeEmptyLogs()
        }
    }
#endif
