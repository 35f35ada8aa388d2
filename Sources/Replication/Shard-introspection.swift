package import LogStore
package import PeerLink
package import Primitives
package import Raft
import Topology

/// What a checker wants to know of one replica after each step.
package struct ReplicaState: Hashable, Sendable {
    package var group: GroupID
    package var term: Term
    package var vote: NodeID?
    package var role: RaftRole
    package var leader: NodeID?
    package var lastIndex: LogIndex
    package var commit: LogIndex
    package var applied: LogIndex
    /// It leads and has applied the no-op of its term.
    package var isServing: Bool
    /// The entry that the configuration in force came with.
    package var configurationIndex: LogIndex
    /// A voter of it.
    package var isVoter: Bool
    /// The last entry on its disk.
    package var durable: LogIndex
    /// What it says counts: no records of it are lost or in doubt.
    package var mayVote: Bool
    /// No crash left entries of a transfer among those of its log.
    package var isJoined: Bool
    /// It ends with its node's process.
    package var isVolatile: Bool

    /// As RabbitMQ's tools call the role.
    package var roleName: String {
        switch role {
        case .follower: "follower"
        case .preCandidate: "pre_vote"
        case .candidate: "candidate"
        case .leader: "leader"
        }
    }
}

/// Bytes of entries that a shard holds in memory.
package struct ShardMemoryUse: Hashable, Sendable {
    /// Recent entries, including those that wait for the disk.
    package var cached = 0
    /// Entries that wait for the disk.
    package var undurable: Int
    /// Entries that are being read back.
    package var reading: Int
    /// Entries that were read back.
    package var windows = 0
}

/// Members of a group from an entry on.
package struct GroupConfiguration: Hashable, Sendable {
    package var index: LogIndex
    package var descriptor: GroupDescriptor
}

// The state that the simulator's checks and the management API may inspect.
extension Shard {
    /// The groups that have a replica here, ascending.
    package var replicaGroups: [GroupID] { groups }

    package func replicaState(of group: GroupID) -> ReplicaState? {
        guard let replica = replicas[group] else { return nil }
        return ReplicaState(
            group: group, term: replica.raft.term, vote: replica.raft.vote, role: replica.raft.role,
            leader: replica.knownLeader, lastIndex: replica.raft.lastIndex, commit: replica.raft.commit,
            applied: replica.applied, isServing: replica.isServing, configurationIndex: replica.configurationIndex,
            isVoter: replica.isVoter, durable: replica.raft.durableIndex, mayVote: replica.raft.mayVoteNow,
            isJoined: !replica.doubtWatch.isWaiting, isVolatile: replica.isVolatile)
    }

    /// The configurations of the group's log, ascending; the first is in force at its base, the last now.
    package func configurations(of group: GroupID) -> [GroupConfiguration] {
        guard let replica = replicas[group] else { return [] }
        return replica.raft.configurations.map {
            GroupConfiguration(index: $0.index, descriptor: replica.descriptor(at: $0.index))
        }
    }

    /// The node came back without its data, or in the middle of its way back.
    package var isRejoining: Bool { copies.rejoiningSince != nil }

    /// Leader only: how much a member has durable, as far as its word counts.
    package func counted(of member: NodeID, in group: GroupID) -> LogIndex? {
        replicas[group]?.raft.progress(of: member)?.counted
    }

    /// Has the leader of a group let a member go that the others can do without, and take it in again at once: for
    /// simulations of the machinery.
    package func dismiss(_ member: NodeID, from group: GroupID) {
        guard let replica = replicas[group], replica.isServing || replica.raft.planted(.changesBeforeBarrier),
            replica.descriptor.member(member) != nil, canSpare(member, replica)
        else { return }
        var next = replica.descriptor
        next.members.removeAll { $0.node == member }
        change(replica, to: next)
        considerMembers(replica)
    }

    /// Has the leader of a group hand it over to a member, or, with nil, go on leading: for simulations of the
    /// machinery.
    package func transfer(_ group: GroupID, to member: NodeID?) {
        guard let replica = replicas[group], replica.isLeader else { return }
        guard let member else {
            replica.raft.abortTransfer()
            return enqueue(replica)
        }
        step(replica) { _ = $0.transfer(to: member, into: &$1) }
    }

    /// Whether a data directory of a node is refused for good.
    package func refuses(_ store: StoreID, of node: NodeID) -> Bool { isRetired(store, of: node) }

    /// Whether this node would notice that a process found less on its data directory than others had there before.
    package func notices(_ identity: PeerIdentity, finding mark: StoreMark) -> Bool {
        topology.isEnabled(.returningStores)
            && (stores.memory.hasGoneBack(identity, found: mark) || isBehindRecord(identity, mark))
    }

    /// Has the leader of the metadata note at once how far the nodes' logs have come, and not within a minute.
    package func noteReachesSoon() { stores.nextReaches = now }

    /// The term of an entry of the group's log; nil beyond the log.
    package func term(of group: GroupID, at index: LogIndex) -> Term? { replicas[group]?.raft.term(at: index) }

    /// The last entry that the group's newest snapshot covers; zero without one.
    package func base(of group: GroupID) -> LogIndex { replicas[group]?.locations.base ?? .zero }

    /// Bytes of the entries that hold messages which the group's queue still has.
    package func neededBytes(of group: GroupID) -> Int {
        guard let replica = replicas[group], let machine = replica.machine?.state else { return 0 }
        return replica.locations.byteCount(in: machine.liveIndices)
    }

    /// The entries that the group's machine refers to and that are neither in memory nor on the disk.
    package func missingEntries(of group: GroupID) -> [LogIndex] {
        guard let replica = replicas[group], let machine = replica.machine?.state else { return [] }
        var missing: [LogIndex] = []
        for range in machine.liveIndices {
            for index in range.lowerBound.rawValue...range.upperBound.rawValue {
                let index = LogIndex(index)
                if replica.locations[index] == nil && replica.tail[index] == nil { missing.append(index) }
            }
        }
        return missing
    }

    /// The entry, when it is in memory.
    package func entryInMemory(of group: GroupID, at index: LogIndex) -> Entry? {
        replicas[group]?.entry(at: index, for: .apply)
    }

    /// Where all entries of the group lie.
    package func locations(of group: GroupID) -> [EntryLocation] {
        var found: [EntryLocation] = []
        replicas[group]?.locations.forEach { found.append($0) }
        return found
    }

    /// Where the entry lies on disk, once it is durable.
    package func location(of group: GroupID, at index: LogIndex) -> EntryLocation? { replicas[group]?.locations[index] }

    /// Whether the entry may still be asked for.
    package func isOwed(_ location: EntryLocation) -> Bool { replicas[location.group]?.isOwed(location.index) ?? false }

    /// The damaged entries of a group, with their terms where these are known.
    package func damagedEntries(of group: GroupID) -> [LogIndex: Term?] { replicas[group]?.damaged.terms ?? [:] }

    /// Whether a replica still has committed entries to replay.
    package func isReplaying(_ group: GroupID) -> Bool { replicas[group]?.hasReplayBacklog ?? false }

    /// The bytes of entries in memory, counted from the buffers themselves and not from their budgets.
    package var memoryUse: ShardMemoryUse {
        var use = ShardMemoryUse(undurable: barriers.entryBytes, reading: readBack.budget.readingBytes)
        for replica in allReplicas {
            use.cached += replica.tail.byteCount
            for window in replica.windows.values { use.windows += window.byteCount }
        }
        return use
    }
}

extension Replica {
    /// Up to where entries may be applied: the commit index, unless a planted bug says otherwise.
    var applicableIndex: LogIndex {
        raft.planted(.appliesUncommitted) && isLeader ? raft.lastIndex : raft.commit
    }
}

/// One message of a peer payload, for a network that looks into what it carries.
package struct PeerPayloadItem: Sendable {
    package var kind: PeerMessageKind
    package var group: GroupID
    package var content: Bytes
    /// The message with its head: a payload of its own.
    package var payload: Bytes

    /// What one core says to another; nil when it cannot be read.
    package var raftMessage: RaftMessage? {
        content.withUnsafeBytes { buffer in
            var reader = ByteReader(buffer)
            return try? RaftMessage(decoding: &reader)
        }
    }

    /// The messages of a payload, in order; those behind a malformed one are left out.
    package static func items(of payload: Bytes) -> [PeerPayloadItem] {
        var items: [PeerPayloadItem] = []
        var reader = PeerPayloadReader(payload)
        var start = 0
        while let message = try? reader.next() {
            let end = start + PeerPayloadItem.headLength + message.content.count
            items.append(
                PeerPayloadItem(
                    kind: message.kind, group: message.group, content: message.content, payload: payload[start..<end]))
            start = end
        }
        return items
    }

    private static let headLength = 13
}
