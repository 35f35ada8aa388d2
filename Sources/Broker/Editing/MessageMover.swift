package import Gateway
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
        /// A session was lost. Messages may be reserved, and may have been stored.
        case inDoubt
    }

    /// The messages that the destination has confirmed, in order. If nothing failed, the rest were unavailable.
    package var moved: [MessageID] = []
    package var obstacle: Obstacle?
    /// The messages that were no longer in the source queue.
    package var gone: Set<MessageID> = []
}

/// Moves one batch of messages to another queue exactly once, however many nodes try it at the same time.
/// The caller checks the user's permissions. The module's page lists the steps.
package struct MessageMover {
    private let gateway: GatewayLoop
    private let source: MessageEditor
    private let status: MessageStatus
    private let order: MoveOrder
    /// The publisher ID under which the destination deduplicates moves from this source.
    private let publisherID: UInt64

    package init(_ gateway: GatewayLoop, from source: QueueRecord, in status: MessageStatus, _ order: MoveOrder) {
        self.gateway = gateway
        self.source = MessageEditor(gateway, queue: source.group)
        self.status = status
        self.order = order
        publisherID = Bytes("moves from \(source.id) \(source.createdAt.milliseconds)").withUnsafeBytes {
            JobKey(hashing: $0, seed: 0).low
        }
    }

    private var destination: QueueRecord? { gateway.node.topology.queue(group: GroupID(order.destination)) }

    /// - Parameters:
    ///   - messages: at most `MessageEditor.batchLimit`.
    ///   - isAwaited: once it returns false, nothing more is reserved and `answer` may never be called. Messages that
    ///     have been published are still removed from the source.
    package func move(
        _ messages: [MovingMessage], while isAwaited: @escaping () -> Bool = { true },
        _ answer: @escaping (MoveOutcome) -> Void
    ) {
        guard let destination else { return answer(MoveOutcome(obstacle: .destinationGone)) }
        // A move cannot be withdrawn, so nothing is reserved for a destination that does not answer.
        gateway.queues.whenAnswered(by: destination, while: isAwaited) {
            if let alarm = gateway.queueAlarms.reason(for: destination.group) {
                return answer(MoveOutcome(obstacle: .alarm(alarm)))
            }
            let edits = messages.map { MessageEdit(.beginMove(order), in: status, ids: [$0.id]) }
            source.send(edits, readsFloor: true, while: isAwaited) { outcomes in
                guard let outcomes else { return answer(MoveOutcome(obstacle: .inDoubt)) }
                var reserved: [MovingMessage] = []
                var gone: Set<MessageID> = []
                for (var message, outcome) in zip(messages, outcomes) {
                    if case .moving(let number) = outcome { message.number = number }
                    if outcome == .getEmpty {
                        gone.insert(message.id)
                    } else if outcome != .edited(mask: 0) {
                        reserved.append(message)
                    }
                }
                let floor: DeadLetterFloor? = if case .floor(let floor)? = outcomes.last { floor } else { nil }
                forward(reserved, floor: floor) {
                    answer(MoveOutcome(moved: $0.moved, obstacle: $0.obstacle, gone: gone))
                }
            }
        }
    }

    /// Publishes reserved messages, and tells the source how the destination has answered.
    func forward(_ messages: [MovingMessage], floor: DeadLetterFloor?, _ answer: @escaping (MoveOutcome) -> Void) {
        guard !messages.isEmpty else { return answer(MoveOutcome()) }
        // A reservation that release 0.3.0 made has no number. Publishing with 0 would make the destination drop later
        // messages as duplicates, and asking again would only renew the reservation.
        let unnumbered = messages.filter { $0.number == 0 }.map { (id: $0.id, number: $0.number) }
        guard unnumbered.isEmpty else {
            return end(unnumbered, areStored: unnumbered.map { _ in false }, nil) { _ in
                forward(messages.filter { $0.number != 0 }, floor: floor) {
                    answer(MoveOutcome(moved: $0.moved, obstacle: $0.obstacle ?? .inDoubt))
                }
            }
        }
        // Keep only the IDs, so that the bodies are freed before the source answers.
        let moveIDs = messages.map { (id: $0.id, number: $0.number) }
        guard let destination, let handle = gateway.queues.existing(destination.group) else {
            return end(moveIDs, areStored: moveIDs.map { _ in false }, .destinationGone, answer)
        }
        BatchSession.run(at: handle, until: .allApplied) { session in
            messages.map { publish($0, floor: floor, to: handle, isStream: destination.type == .stream, in: session) }
        } answer: { batch in
            let areStored = batch.acceptances
            switch batch.end {
            case nil: end(moveIDs, areStored: areStored, areStored.contains(false) ? .full : nil, answer)
            case .lost: end(moveIDs, areStored: areStored, .inDoubt, answer)
            case .queueGone:
                let rest = repeatElement(false, count: moveIDs.count - areStored.count)
                end(moveIDs, areStored: areStored + rest, .destinationGone, answer)
            }
        }
    }

    private func publish(
        _ message: MovingMessage, floor: DeadLetterFloor?, to handle: QueueHandle, isStream: Bool, in session: SessionID
    ) -> UInt64 {
        var options = message.content.options
        options.isKept = true
        options.mustFit = order.mustFit && !isStream && options.delay == nil
        // After refusing one dead letter, a queue refuses the following ones. This keeps the moves in order.
        options.isDeadLetter = true
        options.publishingID = PublishingID(publisher: publisherID, number: message.number)
        let rule = message.isDeadLetter || status == .parked ? nil : handle.workQueue?.jobRule
        return message.content.message.withUnsafeBytes { bytes in
            options.group = handle.messageGroup(of: bytes)
            let job = rule?.header(copying: bytes, .move) ?? JobHeader(key: .absent, action: .move)
            return handle.client.publish(session, options, job: job, floor: floor, length: bytes.count) {
                $0.copyMemory(from: bytes)
            }
        }
    }

    /// - Parameter areStored: the answers for the first messages. The others stay reserved.
    func end(
        _ messages: [(id: MessageID, number: UInt64)], areStored: [Bool], _ obstacle: MoveOutcome.Obstacle?,
        _ answer: @escaping (MoveOutcome) -> Void
    ) {
        let edits = zip(messages, areStored).map { message, isStored in
            let action: MessageEdit.Action =
                message.number == 0
                ? .release(destination: order.destination) : .endMove(number: message.number, isStored: isStored)
            return MessageEdit(action, in: status, ids: [message.id])
        }
        let moved = zip(messages, areStored).filter(\.1).map(\.0.id)
        source.send(edits) { answer(MoveOutcome(moved: moved, obstacle: $0 == nil ? .inDoubt : obstacle)) }
    }
}
