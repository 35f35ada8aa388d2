package import NodeTypes
import PeerLink
package import Primitives

/// A change of peer liveness, leadership, membership or alarms, as observed by this node.
package enum JournalEvent: Hashable, Sendable {
    /// A peer became reachable: for the first time, after an outage or after a restart.
    case nodeUp(NodeID, Incarnation)
    /// A peer is suspected to have failed, so the groups that it led need an election.
    case nodeSuspected(NodeID, SuspicionReason)
    /// This node was stalled for the given time.
    case stoodStill(Interval)
    case campaigned(GroupID, Term)
    /// This node became the group's leader. `after` is the previous leader, if known.
    case elected(GroupID, Term, after: LostLeader?)
    /// This node committed its first entry as leader in this term, so publishes can be confirmed again.
    case committed(GroupID, Term)
    case steppedDown(GroupID, Term)
    /// Every leaderless group has a leader again or was removed. Gives the number of groups affected and the time since
    /// the first of them lost its leader.
    case allLed(groups: Int, after: Interval)
    /// The membership of a group that this node leads has changed.
    case membersChanged(GroupID, [NodeID])
    /// A node joined the cluster. Only the metadata leader records this event and `nodeLeft`.
    case nodeJoined(NodeID)
    case nodeLeft(NodeID)
    /// This node raised a resource alarm, which blocks publishers.
    case alarmRaised(NodeAlarm)
    case alarmCleared(NodeAlarm)
}

/// A bounded history of a node's peer and leadership events. When it is full, the oldest event is dropped. An election
/// adds two or three events; message traffic adds none.
package struct EventJournal: Sendable {
    package struct Record: Hashable, Sendable {
        /// The event's sequence number, which counts from 1 since the node's start.
        package let sequence: UInt64
        /// The time of the tick in which the node observed the event.
        package let at: Instant
        package let event: JournalEvent
    }

    /// Enough for the elections of 5,000 groups. An event takes about 50 bytes, which are allocated on demand.
    package static let capacity = 16_384

    private var records = Ring<Record>()
    package private(set) var next: UInt64 = 1

    package init() {}

    /// The sequence number of the oldest retained event; `next` if there is none.
    package var first: UInt64 { next - UInt64(records.count) }

    package mutating func note(_ event: JournalEvent, at now: Instant) {
        if records.count == EventJournal.capacity { records.popFirst() }
        records.append(Record(sequence: next, at: now, event: event))
        next += 1
    }

    /// Returns the retained events after `sequence`, oldest first.
    package func records(after sequence: UInt64) -> [Record] {
        guard sequence < next - 1 else { return [] }
        let start = max(first, sequence + 1)
        return (Int(start - first)..<records.count).map { records[$0] }
    }
}

/// Counts this node's groups that have lost their leader and do not know a new one yet.
struct LeaderlessGroups {
    private(set) var count = 0
    /// The number of leader losses since all groups last had a leader.
    private var total = 0
    private var since = Instant.zero
    private var lastLeaderFoundAt = Instant.zero
    /// The number of shards whose idle replicas have yet to learn of a failure. Their elections extend the failover.
    private(set) var recoveringShards = 0

    mutating func add(at now: Instant) {
        if total == 0 { since = now }
        count += 1
        total += 1
    }

    /// Counts a group that has a leader again, and returns the event to record if it was the last leaderless one.
    mutating func remove(at now: Instant) -> JournalEvent? {
        invariant(count > 0, "a group regains a leader only after it was counted as leaderless")
        count -= 1
        lastLeaderFoundAt = now
        return finish()
    }

    /// Counts a shard that begins or ends its recovery, and returns the event to record if all groups have a leader.
    mutating func countShard(isRecovering: Bool) -> JournalEvent? {
        recoveringShards += isRecovering ? 1 : -1
        invariant(recoveringShards >= 0, "a shard ends only a recovery that it has begun")
        return finish()
    }

    private mutating func finish() -> JournalEvent? {
        guard count == 0, recoveringShards == 0, total > 0 else { return nil }
        defer { total = 0 }
        return .allLed(groups: total, after: lastLeaderFoundAt - since)
    }
}
