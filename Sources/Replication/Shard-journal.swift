import Primitives
import Raft

// What the journal is told.
extension Shard {
    /// Groups that had a leader and know none now; after a start all that were found, until theirs is known.
    public var leaderlessGroups: Int { leaderless.count }

    func note(_ event: JournalEvent) { journal.note(event, at: now) }

    /// An alarm of this node.
    public func note(_ alarm: NodeAlarm, isRaised: Bool) {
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
        leaderless.add(at: now)
    }

    /// The group knows its leader, or is gone.
    func noteLed(_ replica: Replica) {
        guard replica.election.isLeaderless else { return }
        replica.election.isLeaderless = false
        guard let event = leaderless.remove(at: now) else { return }
        note(event)
        if case .allLed(_, let time) = event { times.failovers.note(time) }
    }
}
