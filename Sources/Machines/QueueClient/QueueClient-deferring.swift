public import Primitives
import QuorumQueue

/// The kinds of command that may be delayed to share a log entry with later ones, which saves writes and replication.
public enum Deferral: Int, CaseIterable, Sendable {
    /// A few publishes from publishers that are not waiting for their confirms, so more are expected.
    case publishes
    /// Like `publishes`, after the previous delay collected more publishes. A longer delay gives far fewer batches.
    case steadyPublishes
    /// A few settlements. No application waits for their answer.
    case settlements

    /// The nominal delay. Clients share a timer, so the actual delay may be shorter, or up to twice as long.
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
    /// The reason why `flush` with `isPatient` holds the pending commands back; nil if it does not.
    public var deferral: Deferral? {
        guard phase == .attached, !areSettlementsDue, statuses.isEmpty, nextToSend == nextBatchID, notices.isEmpty
        else { return nil }
        if encoder.isEmpty { return settlingSessions.isEmpty ? nil : .settlements }
        let isFew = encodedPublishes < QueueClient.enoughPublishes && encodedPublishes == encoder.commandCount
        guard isFew, encodingSpans.allSatisfy({ isBelowPeak($0.session) }) else { return nil }
        return publishWait.isSteady && publishWait.isAdaptive ? .steadyPublishes : .publishes
    }

    /// Whether the session recently published with more unanswered commands than it has now. This is false for a
    /// publisher that waits for each confirm, or whose confirm window is full.
    private func isBelowPeak(_ number: UInt64) -> Bool {
        guard let index = sessionIndex(of: number) else { return false }
        return sessions[index].unanswered < sessions[index].peakUnanswered
    }

    /// Called when a batch is closed. If no publish came while it waited, its publishers are waiting for the confirms.
    mutating func endDeferral() {
        // The longer delay must gain more publishes to justify its latency. A full batch leaves the state unchanged.
        let gain = publishWait.count > 0 ? encodedPublishes - publishWait.count : 0
        if encodedPublishes > 0 && encodedPublishes < QueueClient.enoughPublishes {
            publishWait.isSteady = gain >= (publishWait.isSteady ? 2 : 1)
        }
        guard publishWait.count > 0 else { return }
        if publishWait.count == encodedPublishes {
            for span in encodingSpans {
                guard let index = find(span.session) else { continue }
                sessions[index].peakUnanswered = sessions[index].unanswered
            }
        }
        publishWait.count = 0
    }
}
