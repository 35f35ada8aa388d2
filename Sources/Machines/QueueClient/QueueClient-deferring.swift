public import Primitives
import QuorumQueue

/// The kinds of command that may be delayed to share a log entry with later ones, which saves writes and replication.
public enum Deferral: Int, CaseIterable, Sendable {
    /// A small batch of publishes is delayed, because its publishers are not waiting for confirms and will send more.
    case publishes
    /// A small batch of publishes is delayed for longer, because more publishes arrived while the last batch waited.
    case steadyPublishes
    /// A few consumer acknowledgements are delayed, because no application waits for their answer.
    case settlements

    /// The nominal batching delay. Clients share a timer, so the actual delay may be shorter, or up to twice as long.
    public var delay: Interval {
        switch self {
        case .publishes: .microseconds(600)
        case .steadyPublishes: .milliseconds(3)
        case .settlements: .milliseconds(2)
        }
    }
}

/// The state of the delay with which a client collects more publishes into one batch.
public struct PublishWait: Sendable {
    /// Whether the batching delay is lengthened while publishes keep arriving (`Deferral.steadyPublishes`).
    public var isAdaptive = false
    /// The number of publishes in the batch when its delay began; 0 if the batch is not being delayed.
    var count = 0
    /// Whether more publishes arrived while the previous batch was delayed.
    var isSteady = false
}

extension QueueClient {
    /// Why `flush` with `mayDefer` would delay the pending commands to build a larger batch; nil if it would not.
    public var deferral: Deferral? {
        guard phase == .attached, !areSettlementsDue, statuses.isEmpty, nextToSend == nextBatchID, notices.isEmpty
        else { return nil }
        if encoder.isEmpty { return settlingSessions.isEmpty ? nil : .settlements }
        let isFew = encodedPublishes < QueueClient.enoughPublishes && encodedPublishes == encoder.commandCount
        guard isFew, encodingSpans.allSatisfy({ isBelowPeak($0.session) }) else { return nil }
        return publishWait.isSteady && publishWait.isAdaptive ? .steadyPublishes : .publishes
    }

    /// Whether the publisher will probably send more without waiting: it has fewer unanswered commands than its recent
    /// peak. False for a publisher that waits for each confirm, or whose confirm window is full.
    private func isBelowPeak(_ number: UInt64) -> Bool {
        guard let index = sessionIndex(of: number) else { return false }
        return sessions[index].unanswered < sessions[index].peakUnanswered
    }

    /// Adapts the batching delay when a batch is finished. If no publish arrived during the delay, the publishers were
    /// waiting for confirms. Their current number of unanswered commands then becomes their estimated confirm window.
    mutating func endDeferral() {
        // Switch to the longer batching delay if a publish arrived while this batch waited. Staying there takes two.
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
