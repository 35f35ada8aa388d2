package import Primitives
import QueueClient
package import QuorumQueue
package import Topology

/// A message that was peeked at and remains in its queue.
package struct PeekedMessage: Sendable {
    /// The stored envelope, which `MessageView` parses.
    package let message: Bytes
    package let deliveryRecord: DeliveryRecord
    /// The number of ready messages after this one.
    package let remaining: UInt64
}

private final class PeekSession: QueueSessionDelegate {
    private let handle: QueueHandle
    private let session: SessionID
    private let skipped: Int
    private let limit: Int
    /// The sequence number of the peek command; 0 if the queue is gone.
    private let sequence: UInt64
    private var messages: [PeekedMessage] = []
    /// The number of messages to expect and the number after them; nil until the queue reports both.
    private var expected: (count: UInt64, remaining: UInt64)?
    /// Gets nil when the queue is gone.
    private let answer: ([PeekedMessage]?) -> Void

    private init(
        _ handle: QueueHandle, _ session: SessionID, _ range: (skipped: Int, count: Int),
        _ answer: @escaping ([PeekedMessage]?) -> Void
    ) {
        self.handle = handle
        self.session = session
        (skipped, limit) = range
        self.answer = answer
        sequence = handle.client.peek(
            session, skipped: UInt32(clamping: range.skipped), count: UInt32(clamping: range.count))
    }

    static func run(
        at handle: QueueHandle, _ range: (skipped: Int, count: Int), _ answer: @escaping ([PeekedMessage]?) -> Void
    ) {
        let peek = handle.open { PeekSession(handle, $0, range, answer) }
        guard peek.sequence == 0 else { return }
        handle.close(peek.session)
        answer(nil)
    }

    /// The messages precede this event. If some are missing, they were lost in a leader change, so retry the peek.
    func applied(through: UInt64) {
        guard through >= sequence else { return }
        handle.close(session)
        PeekSession.run(at: handle, (skipped, limit), answer)
    }

    func outcome(_ outcome: Outcome, of sequence: UInt64) {
        guard case .shown(let count, let remaining) = outcome else { return }
        expected = (count, remaining)
        finishIfComplete()
    }

    func delivered(consumer: UInt32, firstNumber: UInt64, _ deliveryRecord: DeliveryRecord, _ bodies: MessageBodies) {
        guard let expected else { return }
        for body in bodies {
            let laterCount = expected.count - min(expected.count, UInt64(messages.count) + 1)
            messages.append(
                PeekedMessage(message: body, deliveryRecord: deliveryRecord, remaining: expected.remaining + laterCount)
            )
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

extension GatewayLoop {
    /// Peeks at up to `count` ready messages after the first `skipped`, in delivery order, without removing them. The
    /// answer is nil if the queue is gone.
    package func peek(
        at record: QueueRecord, skipping skipped: Int, count: Int, _ answer: @escaping ([PeekedMessage]?) -> Void
    ) {
        guard let handle = queues.existing(record.group) else { return answer(nil) }
        PeekSession.run(at: handle, (skipped, count), answer)
    }

    /// Whether the queue has a single active consumer, so that no other client may take its messages.
    package func hasSingleActiveConsumer(_ record: QueueRecord) -> Bool {
        !record.isTransient && node.topology.maySet("x-single-active-consumer", of: record)
            && node.topology.effectiveArguments(of: record)["single-active-consumer"] == .bool(true)
    }
}
