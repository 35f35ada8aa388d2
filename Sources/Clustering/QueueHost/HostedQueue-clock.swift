import Primitives
import QuorumQueue
import Replication

// After the cluster's clock was set back, a queue's time stays ahead of it. See `QueueMachine.clockLead`.
extension HostedQueue {
    /// Returns the lead of the queue's time as measured now, unless the nodes' clocks could explain its difference from
    /// `known`.
    private func clockLead(replacing known: UInt64) -> UInt64 {
        guard let measured = replica.clockLead else { return known }
        return max(measured, known) - min(measured, known) > UInt64(ClusterClock.agreement) ? measured : known
    }

    /// The milliseconds to subtract from a time of this queue before it is reported.
    var clockLead: UInt64 { clockLead(replacing: readMachine { $0.clockLead }) }

    /// Tells the machine a changed lead. Call it before a client's commands, which may contain times, are proposed.
    func proposeClockLead(_ leadership: QueueLeadership) {
        // Until the leader serves, unapplied entries may change the lead.
        if leadership.clockLead == nil && replica.isServing { leadership.clockLead = readMachine { $0.clockLead } }
        guard let known = leadership.clockLead, case let lead = clockLead(replacing: known), lead != known,
            QueueBehaviour(max(readMachine { $0.version }, leadership.proposedVersion)).knowsClockLead
        else { return }
        leadership.clockLead = lead
        propose { $0.setClockLead(lead) }
    }
}

extension WallTime {
    /// Converts a queue's time to the cluster's clock. Zero and `QueueMachine.indefinitely` keep their meaning.
    func subtracting(lead: UInt64) -> WallTime {
        self == QueueMachine.indefinitely ? self : WallTime(milliseconds: milliseconds - Swift.min(milliseconds, lead))
    }
}
