public import Primitives
import QuorumQueue

/// Commands that may wait for others, to share their entry: the log and the followers take two for the price of one.
public enum Deferral: Int, CaseIterable, Sendable {
    /// Few publishes, whose publishers are known to go on without their confirms: more will come.
    case publishes
    /// Few settlements: no client waits for the answer.
    case settlements

    /// How long to wait. Whoever joins others that wait already may wait less, or twice as long.
    public var delay: Interval {
        switch self {
        case .publishes: .microseconds(600)
        case .settlements: .milliseconds(2)
        }
    }
}

extension QueueClient {
    /// Why a patient `flush` sends nothing although there is something; nil when nothing may wait.
    public var deferral: Deferral? {
        guard phase == .attached, !areSettlementsDue, statuses.isEmpty, nextToSend == nextBatchID, notices.isEmpty
        else { return nil }
        if encoder.isEmpty { return settlingSessions.isEmpty ? nil : .settlements }
        let isFew = encodedPublishes < QueueClient.enoughPublishes && encodedPublishes == encoder.commandCount
        return isFew && encodingSpans.allSatisfy { isWithinReach($0.session) } ? .publishes : nil
    }

    /// Whether the session's publisher has gone on lately with more unanswered than now. One that waits for each
    /// confirm never has, nor has one whose window is full.
    private func isWithinReach(_ number: UInt64) -> Bool {
        guard let place = place(of: number) else { return false }
        return sessions[place].unanswered < sessions[place].reach
    }

    /// Publishes that have waited leave: where none came meanwhile, their publishers wait for the confirms, too.
    mutating func endDeferral() {
        guard deferredPublishes > 0 else { return }
        if deferredPublishes == encodedPublishes {
            for span in encodingSpans {
                guard let place = find(span.session) else { continue }
                sessions[place].reach = sessions[place].unanswered
            }
        }
        deferredPublishes = 0
    }
}
