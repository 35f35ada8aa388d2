package import Primitives
package import Raft

/// The state of a replica that invariant checkers examine after each step.
package struct ReplicaState: Hashable, Sendable {
    package var group: GroupID
    package var term: Term
    package var vote: NodeID?
    package var role: RaftRole
    package var leader: NodeID?
    package var lastIndex: LogIndex
    package var commit: LogIndex
    package var applied: LogIndex
    /// Whether the replica is the leader and has applied the no-op of its term.
    package var isServing: Bool
    /// The index of the entry that introduced the current configuration.
    package var configurationIndex: LogIndex
    package var isVoter: Bool
    package var durable: LogIndex
    /// Whether the replica may vote. It may not if its disk may have lost a vote or an acknowledged entry.
    package var mayVote: Bool
    /// False while the log must be checked against a leader's, after lost entries or a crash in a snapshot transfer.
    package var isLogVerified: Bool
    /// Whether the replica is lost when the node's process exits.
    package var isVolatile: Bool

    /// The role's name in RabbitMQ's tools.
    package var roleName: String {
        switch role {
        case .follower: "follower"
        case .preCandidate: "pre_vote"
        case .candidate: "candidate"
        case .leader: "leader"
        }
    }
}

package struct ShardMemoryUse: Hashable, Sendable {
    /// The bytes of recent entries, including those that wait for the disk.
    package var cached = 0
    /// The bytes of entries that are not durable yet.
    package var undurable: Int
    /// The bytes of entries that are being read from disk.
    package var reading: Int
    /// The bytes of entries that were read from disk and are still buffered.
    package var readBuffers = 0
}

/// A group's membership, in effect from the entry at `index` on.
package struct GroupConfiguration: Hashable, Sendable {
    package var index: LogIndex
    package var descriptor: GroupDescriptor

    package init(index: LogIndex, descriptor: GroupDescriptor) {
        self.index = index
        self.descriptor = descriptor
    }
}

extension ShardContext {
    package func replicaState(of group: GroupID) -> ReplicaState? {
        guard let replica = replicas[group] else { return nil }
        return ReplicaState(
            group: group, term: replica.raft.term, vote: replica.raft.vote, role: replica.raft.role,
            leader: replica.knownLeader, lastIndex: replica.raft.lastIndex, commit: replica.raft.commit,
            applied: replica.applied, isServing: replica.isServing, configurationIndex: replica.configurationIndex,
            isVoter: replica.isVoter, durable: replica.raft.durableIndex, mayVote: replica.raft.mayVoteNow,
            isLogVerified: !replica.verification.isWaiting, isVolatile: replica.isVolatile)
    }
}

extension Replica {
    /// The highest index that may be applied: the commit index, unless the simulator has injected a bug.
    var applicableIndex: LogIndex {
        raft.planted(.applyBeforeCommit) && isLeader ? raft.lastIndex : raft.commit
    }
}
