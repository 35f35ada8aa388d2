package import Primitives
package import Raft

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
    /// Whether the replica is a voter in that configuration.
    package var isVoter: Bool
    /// The last entry on its disk.
    package var durable: LogIndex
    /// Whether it may vote: none of its records is lost or in doubt.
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
}

extension Replica {
    /// Up to where entries may be applied: the commit index, unless a planted bug says otherwise.
    var applicableIndex: LogIndex {
        raft.planted(.appliesUncommitted) && isLeader ? raft.lastIndex : raft.commit
    }
}
