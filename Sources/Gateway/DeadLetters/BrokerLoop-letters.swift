package import Primitives
import QueueClient
import QuorumQueue
package import Topology

// A queue that somebody deletes may have dead letters on their way: these get out first, if that takes moments only.
extension BrokerLoop {
    /// How long a deletion waits for dead letters that nobody takes.
    package static let deadLetterTimeout = Interval.seconds(2)
    /// The same when a connection has gone: its client may be back already, and declare its exclusive queues again.
    static let shortDeadLetterTimeout = Interval.milliseconds(200)
    private static let letterPause = Interval.milliseconds(50)
    /// How long somebody who deletes an empty queue waits for messages that are with consumers.
    private static let settlementTimeout = Interval.milliseconds(200)

    private func mayHaveLetters(_ record: QueueRecord) -> Bool {
        node.topology.isEnabled(.deadLettersBeforeDeletion)
            && node.topology.effectiveArguments(of: record)["dead-letter-exchange"] != nil
    }

    /// Has a queue take nothing any more, if the conditions hold while somebody waits for it. The answer is the
    /// outcome, nil when the queue is gone.
    func seal(
        _ record: QueueRecord, _ conditions: SealConditions, while isAwaited: @escaping () -> Bool,
        _ answer: @escaping (Outcome?) -> Void
    ) {
        // Who asks for an empty queue hears of letters, too. What its consumers have just read may not be settled yet.
        let timeout: Interval =
            if conditions.contains(.ifEmpty) { BrokerLoop.settlementTimeout } else {
                mayHaveLetters(record) ? BrokerLoop.deadLetterTimeout : .zero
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
            OneShotCommand.run(at: handle, while: isAwaited, { $0.seal($1, all) }) { [self] outcome in
                switch outcome {
                case nil where node.topology.queue(group: record.group) != nil:
                    // Only its session is lost: whether the conditions hold is not known.
                    break
                case .inUse(ready: 0, let others, consumers: 0)? where waits && others > 0: break
                default: return answer(outcome)
                }
                node.schedule(after: BrokerLoop.letterPause) { [self] in
                    seal(record, conditions, until: end, while: isAwaited, answer)
                }
            }
        }
    }

    /// As for one queue, for several: they wait together.
    func afterDeadLetters(_ records: [QueueRecord], within timeout: Interval, _ action: @escaping () -> Void) {
        let records = records.filter { mayHaveLetters($0) }
        var waiting = records.count
        guard waiting > 0 else { return action() }
        for record in records {
            afterDeadLetters(record, within: timeout) {
                waiting -= 1
                if waiting == 0 { action() }
            }
        }
    }

    /// Calls `action` when a queue that is to be deleted whatever it has has no letters on their way, or does not get
    /// rid of them.
    package func afterDeadLetters(
        _ record: QueueRecord, within timeout: Interval = deadLetterTimeout, _ action: @escaping () -> Void
    ) {
        guard mayHaveLetters(record) else { return action() }
        var waiting: (() -> Void)? = action
        func end() {
            waiting?()
            waiting = nil
        }
        node.schedule(after: timeout) { end() }
        // Without letters it takes nothing any more, so that none comes before it is deleted.
        seal(record, .ifDeadLettersForwarded, until: node.instant + timeout, while: { waiting != nil }) { _ in end() }
    }
}
