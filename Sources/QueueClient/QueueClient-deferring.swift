public import Primitives
import QuorumQueue

/// Commands that may wait for others, to share their entry: the log and the followers take two for the price of one.
public enum Deferral: Int, CaseIterable, Sendable {
    /// Few publishes, whose publishers are known to go on without their confirms: more will come.
    case publishes
    /// The same, when more did come during the last wait. A longer wait then makes a fraction of the batches.
    case steadyPublishes
    /// Few settlements: no client waits for the answer.
    case settlements

    /// How long to wait. Whoever joins others that wait already may wait less, or twice as long.
    public var delay: Interval {
        switch self {
        case .publishes: .microseconds(600)
        case .steadyPublishes: .milliseconds(3)
        case .settlements: .milliseconds(2)
        }
    }
}

/// The state of a client's wait for more publishes.
public struct PublishWait: Sendable {
    /// Whether `Deferral.steadyPublishes` is used.
    public var isAdaptive = false
    /// The publishes that the batch had when it began to wait; 0 if it does not wait.
    var count = 0
    /// Whether the last wait has brought more publishes.
    var isSteady = false
}

extension QueueClient {
    /// Why a patient `flush` sends nothing although there is something; nil when nothing may wait.
    public var deferral: Deferral? {
        guard phase == .attached, !areSettlementsDue, statuses.isEmpty, nextToSend == nextBatchID, notices.isEmpty
        else { return nil }
        if encoder.isEmpty { return settlingSessions.isEmpty ? nil : .settlements }
        let isFew = encodedPublishes < QueueClient.enoughPublishes && encodedPublishes == encoder.commandCount
        guard isFew, encodingSpans.allSatisfy({ isWithinReach($0.session) }) else { return nil }
        return publishWait.isSteady && publishWait.isAdaptive ? .steadyPublishes : .publishes
    }

    /// Whether the session's publisher has gone on lately with more unanswered than now. One that waits for each
    /// confirm never has, nor has one whose window is full.
    private func isWithinReach(_ number: UInt64) -> Bool {
        guard let place = place(of: number) else { return false }
        return sessions[place].unanswered < sessions[place].reach
    }

    /// Called when a batch is closed. If no publish came while it waited, its publishers are waiting for the confirms.
    mutating func endDeferral() {
        // The longer wait has to bring more to be worth its latency. A batch that was full at once says nothing.
        let gain = publishWait.count > 0 ? encodedPublishes - publishWait.count : 0
        if encodedPublishes > 0 && encodedPublishes < QueueClient.enoughPublishes {
            publishWait.isSteady = gain >= (publishWait.isSteady ? 2 : 1)
        }
        guard publishWait.count > 0 else { return }
        if publishWait.count == encodedPublishes {
            for span in encodingSpans {
                guard let place = find(span.session) else { continue }
                sessions[place].reach = sessions[place].unanswered
            }
        }
        publishWait.count = 0
    }
}
