package import NodeTypes
import Primitives

/// The journals and latency histograms that a shard keeps for operators. They never influence its decisions.
struct Reports {
    var journal = EventJournal()
    var elections = ElectionJournal()
    var times = ShardTimes()

    mutating func note(_ step: ElectionStep, of replica: Replica, at now: Instant) {
        if !replica.isVolatile { elections.note(step, of: replica.group, at: now) }
    }
}

extension ShardContext {
    /// Recent events of the peers and of this node's leaderships.
    package var journal: EventJournal { reports.journal }
    /// The recent election steps of this shard's groups. The main shard also records when peers were suspected.
    package var elections: ElectionJournal { reports.elections }

    func note(_ event: JournalEvent) {
        if isMain { reports.journal.note(event, at: now) } else { requests.append(.note(event, at: now)) }
    }

    package func note(_ alarm: NodeAlarm, isRaised: Bool) {
        note(isRaised ? .alarmRaised(alarm) : .alarmCleared(alarm))
    }

    /// Records a step of an election, except in volatile groups, which may be created a thousand times a second.
    func note(_ event: JournalEvent, of replica: Replica) {
        if !replica.isVolatile { note(event) }
    }
}
