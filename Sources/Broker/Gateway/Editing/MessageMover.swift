import Primitives
import QueueClient
package import QuorumQueue
package import Topology

package struct MoveOutcome: Sendable {
    package enum Obstacle: Hashable, Sendable {
        case full
        case destinationGone
        /// Nothing was changed: a resource alarm with this reason blocks publishers.
        case alarm(String)
        /// A session was lost. Messages may be reserved and may have been stored, so the move must be repeated.
        case inDoubt
    }

    /// The messages that the destination has confirmed, in order. Without an obstacle, the others were not available.
    package var moved: [MessageID] = []
    package var obstacle: Obstacle?
}

/// Moves one batch of messages to another queue, so that any node can repeat the move without a loss or a duplicate.
/// The caller checks the user's permissions and the feature `single_messages`. See <doc:MovingMessages>.
package struct MessageMover {
    private let broker: GatewayLoop
    private let source: MessageEditor
    private let status: MessageStatus
    private let destination: QueueRecord
    private let mustFit: Bool

    /// - Parameter mustFit: see `PublishOptions.mustFit`.
    package init(
        _ broker: GatewayLoop, from source: QueueRecord, in status: MessageStatus, to destination: QueueRecord,
        mustFit: Bool = false
    ) {
        self.mustFit = mustFit && broker.node.topology.isEnabled(.fittingInsertions)
        self.broker = broker
        self.source = MessageEditor(broker, queue: source.group)
        self.status = status
        self.destination = destination
    }

    /// - Parameters:
    ///   - messages: by strictly ascending ID, and at most `MessageEditor.batchLimit`.
    ///   - isAwaited: once it returns false, nothing more is reserved and `answer` may never be called. Messages that
    ///     have been published are still removed from the source.
    package func move(
        _ messages: [MovingMessage], while isAwaited: @escaping () -> Bool = { true },
        _ answer: @escaping (MoveOutcome) -> Void
    ) {
        // A publish cannot be withdrawn, so nothing is reserved for a destination that does not answer.
        broker.whenAnswered(by: destination, while: isAwaited) {
            if let alarm = broker.queueAlarms.reason(for: destination.group) {
                return answer(MoveOutcome(obstacle: .alarm(alarm)))
            }
            let reserve = MessageEdit.Action.reserve(destination: destination.group.rawValue)
            source.edit(reserve, in: status, ids: messages.map(\.id), while: isAwaited) { ids in
                guard let ids else { return answer(MoveOutcome(obstacle: .inDoubt)) }
                let reserved = Set(ids)
                publish(messages.filter { reserved.contains($0.id) }, answer)
            }
        }
    }

    private func publish(_ messages: [MovingMessage], _ answer: @escaping (MoveOutcome) -> Void) {
        guard !messages.isEmpty else { return answer(MoveOutcome()) }
        guard let handle = broker.existing(destination.group) else {
            return settle(MoveOutcome(obstacle: .destinationGone), refused: messages.map(\.id), answer)
        }
        let session = handle.open { id in MoveSession(handle, id) { settle($0, refused: $1, answer) } }
        session.publish(messages, toStream: destination.type == .stream, mustFit: mustFit)
    }

    private func settle(_ outcome: MoveOutcome, refused: [MessageID], _ answer: @escaping (MoveOutcome) -> Void) {
        source.edit(.finishMove, in: status, ids: outcome.moved) { finished in
            source.edit(.release(destination: destination.group.rawValue), in: status, ids: refused) { released in
                answer(
                    finished == nil || released == nil ? MoveOutcome(moved: outcome.moved, obstacle: .inDoubt) : outcome
                )
            }
        }
    }
}

/// A session that publishes reserved messages to their destination.
private final class MoveSession: QueueSessionDelegate {
    typealias Answer = (MoveOutcome, _ refused: [MessageID]) -> Void

    private let handle: QueueHandle
    private let session: SessionID
    private var unanswered = Ring<(sequence: UInt64, id: MessageID)>()
    private var rejections: Set<UInt64> = []
    private var stored: [MessageID] = []
    private var refused: [MessageID] = []
    private let answer: Answer

    init(_ handle: QueueHandle, _ session: SessionID, _ answer: @escaping Answer) {
        self.handle = handle
        self.session = session
        self.answer = answer
    }

    func publish(_ messages: [MovingMessage], toStream isStream: Bool, mustFit: Bool) {
        for message in messages {
            var options = message.content.options
            options.isKept = true
            options.mustFit = mustFit && !isStream
            // After refusing one dead letter, a queue refuses those that follow, so none overtakes it.
            options.isDeadLetter = true
            options.delay = message.delay
            if isStream { options.publishingID = message.publishingID }
            let job = JobHeader(key: message.receipt, action: .receipt)
            let sequence = message.content.message.withUnsafeBytes { bytes in
                options.group = handle.messageGroup(of: bytes)
                return handle.client.publish(session, options, job: job, length: bytes.count) {
                    $0.copyMemory(from: bytes)
                }
            }
            unanswered.append((sequence, message.id))
        }
        guard handle.client.isGone else { return }
        handle.close(session)
        ended(.queueGone)
    }

    func outcome(_ outcome: Outcome, of sequence: UInt64) {
        if case .rejected = outcome { rejections.insert(sequence) }
    }

    func applied(through: UInt64) {
        while let first = unanswered.first, first.sequence <= through {
            unanswered.popFirst()
            if rejections.contains(first.sequence) { refused.append(first.id) } else { stored.append(first.id) }
        }
        guard unanswered.isEmpty else { return }
        handle.close(session)
        answer(MoveOutcome(moved: stored, obstacle: refused.isEmpty ? nil : .full), refused)
    }

    func ended(_ end: SessionEnd) {
        guard case .queueGone = end else { return answer(MoveOutcome(moved: stored, obstacle: .inDoubt), refused) }
        while let publish = unanswered.popFirst() { refused.append(publish.id) }
        answer(MoveOutcome(moved: stored, obstacle: .destinationGone), refused)
    }
}
