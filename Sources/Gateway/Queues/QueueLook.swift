package import Primitives
import QueueClient
package import QuorumQueue
package import Topology

/// A message that somebody looks at where it waits.
package struct SeenMessage: Sendable {
    /// As the queue stores it; `MessageView` reads it.
    package let message: Bytes
    package let history: MessageHistory
    /// Messages that wait behind it.
    package let remaining: UInt64
}

/// Messages on their way to somebody who looks at them.
private final class QueueLook: QueueUser {
    private let handle: QueueHandle
    private let session: SessionID
    private let range: (skipped: Int, count: Int)
    /// Of the command that asks for them; 0 when the queue is gone.
    private let sequence: UInt64
    private var messages: [SeenMessage] = []
    /// How many there will be, and how many wait behind them; nil before the queue has said it.
    private var expected: (count: UInt64, remaining: UInt64)?
    /// Gets nil when the queue is gone.
    private let answer: ([SeenMessage]?) -> Void

    private init(
        _ handle: QueueHandle, _ session: SessionID, _ range: (skipped: Int, count: Int),
        _ answer: @escaping ([SeenMessage]?) -> Void
    ) {
        self.handle = handle
        self.session = session
        self.range = range
        self.answer = answer
        sequence = handle.client.look(
            session, skipped: UInt32(clamping: range.skipped), count: UInt32(clamping: range.count))
    }

    static func run(
        at handle: QueueHandle, _ range: (skipped: Int, count: Int), _ answer: @escaping ([SeenMessage]?) -> Void
    ) {
        let look = handle.open { QueueLook(handle, $0, range, answer) }
        guard look.sequence == 0 else { return }
        handle.close(look.session)
        answer(nil)
    }

    /// What is shown comes before this. When the leader was lost in between, nobody has it.
    func applied(through: UInt64) {
        guard through >= sequence else { return }
        handle.close(session)
        QueueLook.run(at: handle, range, answer)
    }

    func outcome(_ outcome: Outcome, of sequence: UInt64) {
        guard case .shown(let count, let remaining) = outcome else { return }
        expected = (count, remaining)
        finishIfComplete()
    }

    func delivered(consumer: UInt32, firstNumber: UInt64, _ history: MessageHistory, _ bodies: MessageBodies) {
        guard let expected else { return }
        for body in bodies {
            let behind = expected.count - min(expected.count, UInt64(messages.count) + 1)
            messages.append(SeenMessage(message: body, history: history, remaining: expected.remaining + behind))
        }
        finishIfComplete()
    }

    func ended(_ end: SessionEnd) { answer(nil) }

    private func finishIfComplete() {
        guard let expected, UInt64(messages.count) >= expected.count else { return }
        handle.close(session)
        answer(messages)
    }
}

extension BrokerLoop {
    /// Shows messages that wait in a queue, in the order in which consumers will get them: up to `count` behind the
    /// first `skipped`. They stay there. The answer is nil when the queue is gone.
    package func look(
        at record: QueueRecord, skipping skipped: Int, count: Int, _ answer: @escaping ([SeenMessage]?) -> Void
    ) {
        guard let handle = existing(record.group) else { return answer(nil) }
        QueueLook.run(at: handle, (skipped, count), answer)
    }

    /// Whether one consumer at a time gets a queue's messages, so that nobody else is to take any.
    package func isOrdered(_ record: QueueRecord) -> Bool {
        !record.isTransient && node.topology.isEnabled(.orderedQueueCommands)
            && node.topology.effectiveArguments(of: record)["single-active-consumer"] == .bool(true)
    }
}
