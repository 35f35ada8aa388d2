import Primitives
import QuorumQueue

/// What a session has sent of a transaction that spans several entries.
struct StagedRecords {
    var messages: [(position: UInt64, body: Bytes, options: PublishOptions)] = []
    /// Nil while the session's settlements take effect at once.
    var settlements: [Command]?
}

extension QueueModel {
    /// Applies a command that begins, extends or commits a staged transaction, and returns false for any other.
    mutating func performStaging(
        _ command: Command, _ id: CommandID, isRefused: Bool, identify: (MessageStamp) -> UInt64?
    ) -> Bool {
        switch command {
        case .stageSettlements: staged[id.session, default: StagedRecords()].settlements = []
        case .settle, .return, .discard, .postpone, .annotate:
            return staged[id.session]?.settlements?.append(command) != nil
        case .commit(let count):
            let records = staged.removeValue(forKey: id.session) ?? StagedRecords()
            if records.messages.count != count { fail("transactions", "\(id.session) committed a part") }
            for (position, body, options) in records.messages {
                enqueue(position, body, options, nil, id, isRefused: isRefused, identify: identify)
                // Later messages may have been delivered meanwhile.
                live[position]?.isReturned = true
            }
            for settlement in records.settlements ?? [] where !isRefused {
                perform(settlement, id.session, get: nil, isRefused: false)
            }
        default: return false
        }
        return true
    }
}
