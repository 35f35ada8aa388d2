package import QueueClient
package import QuorumQueue

/// Sends a batch of commands in a session of their own, for a caller without a channel.
package final class BatchSession: QueueSessionDelegate {
    package enum Goal { case allApplied, allOutcomes }

    /// Nil unless the session has ended before it reached its goal.
    package private(set) var end: SessionEnd?

    private let handle: QueueHandle
    private let id: SessionID
    private let goal: Goal
    private var answer: ((BatchSession) -> Void)?
    private(set) var sequences: [UInt64] = []
    private var outcomesBySequence: [UInt64: Outcome] = [:]
    private var lastApplied: UInt64 = 0

    private init(_ handle: QueueHandle, _ id: SessionID, _ goal: Goal) {
        self.handle = handle
        self.id = id
        self.goal = goal
    }

    /// - Parameters:
    ///   - isAwaited: once it is false, unsent commands are withdrawn, and `answer` is not called.
    ///   - send: submits at least one command to the queue client, and returns the sequence numbers.
    package static func run(
        at handle: QueueHandle, until goal: Goal, while isAwaited: (() -> Bool)? = nil,
        send: (SessionID) -> [UInt64], answer: @escaping (BatchSession) -> Void
    ) {
        let batch = handle.open { BatchSession(handle, $0, goal) }
        batch.answer = answer
        batch.sequences = send(batch.id)
        guard !handle.client.isGone else { return batch.finish(.queueGone) }
        guard let isAwaited else { return }
        for sequence in batch.sequences {
            handle.withdrawIfUnawaited(sequence, of: batch.id, while: isAwaited) { [id = batch.id] in handle.close(id) }
        }
    }

    /// The outcomes in command order; nil if the session ended early. A plain success has no outcome.
    package var outcomes: [Outcome]? { end == nil ? outcomesBySequence.sorted { $0.key < $1.key }.map(\.value) : nil }

    /// Whether each of the commands that are known to be applied was accepted.
    package var acceptances: [Bool] {
        sequences.prefix { $0 != 0 && $0 <= lastApplied }.map {
            if case .rejected? = outcomesBySequence[$0] { false } else { true }
        }
    }

    private func finish(_ end: SessionEnd?) {
        handle.close(id)
        self.end = end
        answer.take()?(self)
    }

    package func applied(through: UInt64) {
        lastApplied = through
        if goal == .allApplied && through >= sequences.last ?? 0 { finish(nil) }
    }

    package func outcome(_ outcome: Outcome, of sequence: UInt64) {
        outcomesBySequence[sequence] = outcome
        if goal == .allOutcomes && outcomesBySequence.count == sequences.count { finish(nil) }
    }

    package func ended(_ end: SessionEnd) { finish(end) }
}

extension QueueHandle {
    /// Runs one command that has an outcome. The answer is nil if that is unknown.
    package func ask(
        while isAwaited: @escaping () -> Bool, _ command: (inout QueueClient, SessionID) -> UInt64,
        _ answer: @escaping (Outcome?) -> Void
    ) {
        BatchSession.run(at: self, until: .allOutcomes, while: isAwaited) {
            [command(&client, $0)]
        } answer: {
            answer($0.outcomes?.first)
        }
    }
}
