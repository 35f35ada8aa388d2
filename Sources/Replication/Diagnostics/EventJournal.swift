package import PeerLink
package import Primitives

/// Something that decides who leads, as this node learned of it.
package enum JournalEvent: Hashable, Sendable {
    /// The node is heard: for the first time, again, or as a new process.
    case nodeUp(NodeID, Incarnation)
    /// The node is given up: the groups that it led are to elect.
    case nodeSuspected(NodeID, SuspicionReason)
    /// This node stood still for so long.
    case stoodStill(Interval)
    /// This node asks for votes in this term.
    case campaigned(GroupID, Term)
    /// This node leads the group; with the leadership before, if it knew one.
    case elected(GroupID, Term, after: LostLeader?)
    /// The first entry of this leadership is committed: what clients send is confirmed from here on.
    case committed(GroupID, Term)
    /// This node does not lead the group any more.
    case steppedDown(GroupID, Term)
    /// All groups that were without a leader know one again, or are gone: how many there were, and the time since the
    /// first of them lost its own.
    case allLed(groups: Int, after: Interval)
    /// The group that this node leads has these members now.
    case membersChanged(GroupID, [NodeID])
    /// The cluster has a new node. Only the node that leads the metadata tells this and the next.
    case nodeJoined(NodeID)
    /// A node was taken out of the cluster.
    case nodeLeft(NodeID)
    /// Publishers have to wait because of this node.
    case alarmRaised(NodeAlarm)
    /// They need not any more.
    case alarmCleared(NodeAlarm)
}

/// What a node lacks.
package enum NodeAlarm: String, Hashable, Sendable {
    /// Memory.
    case memory
    /// Disk space.
    case disk
}

/// What lately became of a node's peers and leaderships. It is bounded: the newest events push the oldest out. An
/// election makes two or three of them, a message none.
package struct EventJournal: Sendable {
    /// An event with its time.
    package struct Record: Hashable, Sendable {
        /// Counts from 1 since the node's start.
        package let sequence: UInt64
        /// The tick in which the node learned of it.
        package let at: Instant
        /// What happened.
        package let event: JournalEvent
    }

    /// Events kept, some 50 bytes each, which are taken as they come. Room for the elections of five thousand groups.
    package static let capacity = 16_384

    private var records = Ring<Record>()
    /// The number of the event that comes next.
    package private(set) var next: UInt64 = 1

    /// Without events.
    package init() {}

    /// The number of the oldest event that is still here; `next` when there is none.
    package var first: UInt64 { next - UInt64(records.count) }

    /// Adds an event.
    package mutating func note(_ event: JournalEvent, at now: Instant) {
        if records.count == EventJournal.capacity { records.popFirst() }
        records.append(Record(sequence: next, at: now, event: event))
        next += 1
    }

    /// The events behind the one of this number that are still here, oldest first.
    package func records(after sequence: UInt64) -> [Record] {
        guard sequence < next - 1 else { return [] }
        let start = max(first, sequence + 1)
        return (Int(start - first)..<records.count).map { records[$0] }
    }
}

/// Groups of this node that had a leader and know none.
struct LeaderlessGroups {
    private(set) var count = 0
    /// How many it was since there were none.
    private var total = 0
    private var since = Instant.zero

    mutating func add(at now: Instant) {
        if count == 0 {
            since = now
            total = 0
        }
        count += 1
        total += 1
    }

    /// - Returns: what is to be noted when this was the last one.
    mutating func remove(at now: Instant) -> JournalEvent? {
        count -= 1
        return count == 0 ? .allLed(groups: total, after: now - since) : nil
    }
}
