package import Primitives
import QueueClient
import QuorumQueue
package import Topology

// Delays the deletion of a queue briefly, so that its pending dead letters can be forwarded first.
extension GatewayLoop {
    /// The longest time that a deletion waits for dead letters to be forwarded.
    package static let deadLetterTimeout = Interval.seconds(2)
    /// The timeout after a connection has closed. It is short because the client may redeclare its exclusive queues.
    static let shortDeadLetterTimeout = Interval.milliseconds(200)
    private static let letterPause = Interval.milliseconds(50)
    /// How long a deletion with `ifEmpty` waits for consumers to settle their deliveries.
    private static let settlementTimeout = Interval.milliseconds(200)

    private func mayHaveDeadLetters(_ record: QueueRecord) -> Bool {
        node.topology.isEnabled(.deadLettersBeforeDeletion)
            && node.topology.effectiveArguments(of: record)["dead-letter-exchange"] != nil
    }

    /// Seals a queue against new messages if the conditions hold. Gives up when `isAwaited` returns false. `answer`
    /// receives the outcome, or nil if the queue no longer exists.
    func seal(
        _ record: QueueRecord, _ conditions: SealConditions, while isAwaited: @escaping () -> Bool,
        _ answer: @escaping (Outcome?) -> Void
    ) {
        // `ifEmpty` also covers dead letters. It waits briefly because recent deliveries may not be settled yet.
        let timeout: Interval =
            if conditions.contains(.ifEmpty) { GatewayLoop.settlementTimeout } else {
                mayHaveDeadLetters(record) ? GatewayLoop.deadLetterTimeout : .zero
            }
        seal(record, conditions, until: node.instant + timeout, while: isAwaited, answer)
    }

    private func seal(
        _ record: QueueRecord, _ conditions: SealConditions, until end: Instant,
        while isAwaited: @escaping () -> Bool, _ answer: @escaping (Outcome?) -> Void
    ) {
        whenAnswered(by: record, while: isAwaited) { [self] in
            guard let handle = existing(record.group) else { return answer(nil) }
            let waits = node.instant < end
            let isForLetters = waits && !conditions.contains(.ifEmpty)
            let all = isForLetters ? conditions.union(.ifDeadLettersForwarded) : conditions
            handle.ask(while: isAwaited, { $0.seal($1, all) }) { [self] outcome in
                switch outcome {
                case nil where node.topology.queue(group: record.group) != nil:
                    // The queue exists but the session was lost, so the outcome is unknown. Retry.
                    break
                case .inUse(ready: 0, let others, consumers: 0)? where waits && others > 0: break
                default: return answer(outcome)
                }
                node.schedule(after: GatewayLoop.letterPause) { [self] in
                    seal(record, conditions, until: end, while: isAwaited, answer)
                }
            }
        }
    }

    /// Waits for the dead letters of several queues concurrently, and then calls `action`.
    func afterDeadLetters(_ records: [QueueRecord], within timeout: Interval, _ action: @escaping () -> Void) {
        let records = records.filter { mayHaveDeadLetters($0) }
        var waiting = records.count
        guard waiting > 0 else { return action() }
        for record in records {
            afterDeadLetters(record, within: timeout) {
                waiting -= 1
                if waiting == 0 { action() }
            }
        }
    }

    /// Precedes an unconditional deletion: calls `action` once the queue has no pending dead letters, or on timeout.
    package func afterDeadLetters(
        _ record: QueueRecord, within timeout: Interval = deadLetterTimeout, _ action: @escaping () -> Void
    ) {
        guard mayHaveDeadLetters(record) else { return action() }
        var waiting: (() -> Void)? = action
        func end() {
            waiting?()
            waiting = nil
        }
        node.schedule(after: timeout) { end() }
        // Sealing the queue prevents new dead letters between this check and the deletion.
        seal(record, .ifDeadLettersForwarded, until: node.instant + timeout, while: { waiting != nil }) { _ in end() }
    }
}
