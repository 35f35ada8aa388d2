import Primitives
import QueueClient
import QuorumQueue
import StreamLog

/// The state of a queue that exists only while its replica leads.
final class QueueLeadership {
    var port = LeaderPort()
    /// Nil for a queue that is never deleted automatically.
    var autoDeletion: AutoDeletion?
    /// The rules and the machine version that this leader proposed last.
    var proposedRules: QueueRules?
    var proposedVersion: UInt32 = 0
    var proposedStreamRole: StreamState.Role?
    /// `QueueMachine.clockLead` once this leader's proposals are applied; nil before its first client message.
    var clockLead: UInt64?
    var hold: ForwardingHold?
    /// The counters up to which removed messages have been added to the metrics, by this leader or an earlier one.
    var countedTraffic: QueueTraffic
    /// `QueueTraffic.stored` when this leader began to serve; nil until then.
    var storedCountAtStart: UInt64?
    var hasConfirmed = false
    /// For each unreachable node with consumers, the time from which other consumers may replace them.
    var takeovers: [NodeID: Instant] = [:]
    var readAheadWaste = ReadAheadWaste()
    var spoolReplay = SpoolReplay()
    /// Nil until messages are moved.
    var overdueMoveChecker: OverdueMoveChecker?
    /// The newest entry with long command headers from which a message was delivered.
    var newestDeliveredIndex = LogIndex.zero

    init(term: Term, traffic: QueueTraffic) {
        countedTraffic = traffic
        port.lead(term: term)
    }
}
