package import Primitives
import Raft

/// The leader, the members and the log positions of a group, as its replica on this node knows them.
package struct GroupProgress: Hashable, Sendable {
    package var leader: NodeID?
    /// All members, ascending.
    package var members: [NodeID]
    package var term: Term
    package var lastIndex: LogIndex
    package var commit: LogIndex
    package var applied: LogIndex
    package var durable: LogIndex
    /// The last index that the newest snapshot covers.
    package var snapshot: LogIndex
    /// The commit latency of the last sampled entry; zero on followers.
    package var commitTime: Interval
}

extension ShardContext {
    package func progress(of group: GroupID) -> GroupProgress? {
        guard let replica = replicas[group] else { return nil }
        // An idle replica may not have been told yet that its leader has failed.
        let leader = replica.knownLeader.flatMap { replica.workFlags.isIdle && !isUp($0) ? nil : $0 }
        return GroupProgress(
            leader: leader, members: replica.descriptor.members.map(\.node), term: replica.raft.term,
            lastIndex: replica.raft.lastIndex, commit: replica.raft.commit, applied: replica.applied,
            durable: replica.raft.durableIndex, snapshot: replica.locations.base,
            commitTime: replica.leadership?.commitTime ?? .zero)
    }
}
