import Primitives
import QueueClient
import QuorumQueue

/// Whoever has a session at a queue: a client's channel, the publisher of dead letters, an errand. It hears of ranges
/// of commands and runs of messages, never of each.
protocol QueueUser: AnyObject {
    /// All commands up to this number are on disk at a majority; their outcomes came before.
    func applied(through: UInt64)
    /// What a command came to beyond plain success.
    func outcome(_ outcome: Outcome, of sequence: UInt64)
    func delivered(consumer: UInt32, firstNumber: UInt64, _ history: MessageHistory, _ bodies: MessageBodies)
    /// See `QueueClientEvent.positions`.
    func locate(_ consumer: UInt32, offset: UInt64)
    /// See `LeaderEvent.creditStatus`.
    func creditStatus(of consumer: UInt32, skippedThrough: UInt64, isActive: Bool)
    /// Another consumer has taken the place of this one.
    func consumerGone(_ consumer: UInt32)
    /// The session is over without being asked to; nothing follows.
    func ended(_ end: SessionEnd)
}

extension QueueUser {
    func applied(through: UInt64) {}
    func delivered(consumer: UInt32, firstNumber: UInt64, _ history: MessageHistory, _ bodies: MessageBodies) {}
    func locate(_ consumer: UInt32, offset: UInt64) {}
    func creditStatus(of consumer: UInt32, skippedThrough: UInt64, isActive: Bool) {}
    func consumerGone(_ consumer: UInt32) {}
}

enum SessionEnd {
    /// Nobody can say which of its unanswered commands took effect.
    case lost(SessionLoss)
    case queueGone
}

/// One command for somebody who has no channel, in a session of its own.
final class OneShotCommand: QueueUser {
    private let handle: QueueHandle
    private let session: SessionID
    private let answer: (Outcome?) -> Void

    private init(_ handle: QueueHandle, _ session: SessionID, _ answer: @escaping (Outcome?) -> Void) {
        self.handle = handle
        self.session = session
        self.answer = answer
    }

    /// - Parameters:
    ///   - command: gives it to the client and returns its sequence number.
    ///   - answer: gets nil when the outcome is not known; nothing once nobody waits.
    static func run(
        at handle: QueueHandle, while isAwaited: @escaping () -> Bool,
        _ command: (inout QueueClient, SessionID) -> UInt64, _ answer: @escaping (Outcome?) -> Void
    ) {
        let oneShot = handle.open { OneShotCommand(handle, $0, answer) }
        let sequence = command(&handle.client, oneShot.session)
        guard sequence != 0 else { return oneShot.finish(nil) }
        handle.limit(sequence, of: oneShot.session, while: isAwaited) { handle.close(oneShot.session) }
    }

    private func finish(_ outcome: Outcome?) {
        handle.close(session)
        answer(outcome)
    }

    func outcome(_ outcome: Outcome, of sequence: UInt64) { finish(outcome) }
    func ended(_ end: SessionEnd) { answer(nil) }
}
