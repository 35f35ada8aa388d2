package import NodeTypes
import PeerLink
package import Primitives
package import Raft

/// One step in a change of leader, as one node saw it.
package enum ElectionStep: Hashable, Sendable {
    /// The failure detector suspects a peer, which it last heard from `silence` ago. This concerns all groups.
    case suspected(NodeID, SuspicionReason, silence: Interval)
    /// The replica no longer regards this node as the leader. `lastAppend` is zero if it never received an append.
    case leaderLost(NodeID, lastAppend: Instant)
    case preVoteRequested(Term)
    case voteRequested(Term)
    case answered(VoteDecision)
    case elected(Term)
    case firstCommit(Term)
    case firstConfirm(Term)
    case steppedDown(Term)
    /// A new leader's entries replace this many uncommitted ones.
    case truncated(from: LogIndex, count: UInt64)
}

/// A shard's recent election steps, from which failover timelines are built.
///
/// It is separate from ``EventJournal``, so that repeated campaigns do not displace the events that operators need.
package struct ElectionJournal: Sendable {
    package struct Record: Hashable, Sendable {
        package let at: Instant
        /// Nil for a step that concerns all groups.
        let group: GroupID?
        package let step: ElectionStep
    }

    /// Enough for the elections of 5,000 groups. A record takes about 60 bytes, which are allocated on demand.
    package static let capacity = 32_768

    private var records = Ring<Record>()

    package init() {}

    /// The time of the oldest record, if older ones may have been dropped.
    package var completeSince: Instant? { records.count == ElectionJournal.capacity ? records[0].at : nil }

    package mutating func note(_ step: ElectionStep, of group: GroupID?, at now: Instant) {
        if records.count == ElectionJournal.capacity { records.popFirst() }
        records.append(Record(at: now, group: group, step: step))
    }

    /// Returns a group's last `limit` steps, oldest first. A nil `group` selects the steps that concern all groups. A
    /// run of identical steps is reduced to its first and last.
    package func records(of group: GroupID?, within age: Interval?, now: Instant, limit: Int) -> [Record] {
        var found: [Record] = []
        for index in (0..<records.count).reversed() {
            let record = records[index]
            if let age, now - record.at > age { break }
            guard record.group == group else { continue }
            if found.count > 1, found.suffix(2).allSatisfy({ $0.step == record.step }) { found.removeLast() }
            guard found.count < limit else { break }
            found.append(record)
        }
        return found.reversed()
    }
}
