import Primitives
import Raft

/// What a shard writes down for people; nothing that it does depends on it.
struct Reports {
    var journal = EventJournal()
    var traces = TraceJournal()
    var times = ShardTimes()
    var repairs = RepairTotals()
}

extension Shard {
    /// What lately became of the peers and of this node's leaderships.
    package internal(set) var journal: EventJournal {
        get { reports.journal }
        _modify { yield &reports.journal }
    }
    /// What traced messages came to in the queues that this node leads.
    package var traces: TraceJournal { reports.traces }
    /// How long commits and elections took.
    package var times: ShardTimes { reports.times }
    /// Damage met so far.
    package var repairs: RepairTotals { reports.repairs }
}

// What the journal is told.
extension Shard {
    /// Groups that had a leader and know none now; after a start all that were found, until theirs is known.
    package var leaderlessGroups: Int { elections.leaderless.count }

    func note(_ event: JournalEvent) { reports.journal.note(event, at: now) }

    /// An alarm of this node.
    package func note(_ alarm: NodeAlarm, isRaised: Bool) {
        note(isRaised ? .alarmRaised(alarm) : .alarmCleared(alarm))
    }

    /// A step of an election. Those of volatile groups have only one candidate, and may be a thousand a second.
    func note(_ event: JournalEvent, of replica: Replica) {
        if !replica.isVolatile { note(event) }
    }

    /// The group's leader is gone, or is not known yet after a start.
    func noteLeaderless(_ replica: Replica) {
        guard !replica.election.isLeaderless else { return }
        replica.election.isLeaderless = true
        elections.leaderless.add(at: now)
    }

    /// The group knows its leader, or is gone.
    func noteLed(_ replica: Replica) {
        guard replica.election.isLeaderless else { return }
        replica.election.isLeaderless = false
        guard let event = elections.leaderless.remove(at: now) else { return }
        note(event)
        if case .allLed(_, let time) = event { reports.times.failovers.note(time) }
    }
}
