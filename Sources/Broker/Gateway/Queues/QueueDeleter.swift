package import Primitives
import QueueClient
import QuorumQueue
package import Topology

/// Prepares and retries the deletion of queues. A deletion waits briefly, so that the queue's pending dead letters can
/// be forwarded first.
///
/// This is a view of the gateway, so that a deferred callback that captures it keeps the gateway alive.
package final class QueueDeleter {
    /// The longest time that a deletion waits for dead letters to be forwarded.
    package static let deadLetterTimeout = Interval.seconds(2)
    /// The timeout after a connection has closed. It is short because the client may redeclare its exclusive queues.
    private static let shortDeadLetterTimeout = Interval.milliseconds(200)
    private static let retryPause = Interval.milliseconds(50)
    /// How long a deletion with `ifEmpty` waits for consumers to settle their deliveries.
    private static let settlementTimeout = Interval.milliseconds(200)

    private unowned let gateway: GatewayContext
    /// Required changes whose proposal failed and will be retried.
    private var cleanups: [TopologyCommand] = []

    init(_ gateway: GatewayContext) { self.gateway = gateway }

    private var node: any BrokerNode { gateway.node }

    private func mayHaveDeadLetters(_ record: QueueRecord) -> Bool {
        node.topology.effectiveArguments(of: record)["dead-letter-exchange"] != nil
    }

    /// Seals a queue, so that it refuses new messages, if the conditions hold. Gives up when `isAwaited` returns false.
    /// `answer` receives the outcome, or nil if the queue no longer exists.
    func seal(
        _ record: QueueRecord, _ conditions: SealConditions, while isAwaited: @escaping () -> Bool,
        _ answer: @escaping (Outcome?) -> Void
    ) {
        // `ifEmpty` also covers dead letters. It waits briefly because recent deliveries may not be settled yet.
        let timeout: Interval =
            if conditions.contains(.ifEmpty) { Self.settlementTimeout } else {
                mayHaveDeadLetters(record) ? Self.deadLetterTimeout : .zero
            }
        seal(record, conditions, until: node.instant + timeout, while: isAwaited, answer)
    }

    private func seal(
        _ record: QueueRecord, _ conditions: SealConditions, until end: Instant,
        while isAwaited: @escaping () -> Bool, _ answer: @escaping (Outcome?) -> Void
    ) {
        gateway.queues.whenAnswered(by: record, while: isAwaited) { [self] in
            guard let handle = gateway.queues.existing(record.group) else { return answer(nil) }
            let mayWait = node.instant < end
            let awaitsDeadLetters = mayWait && !conditions.contains(.ifEmpty)
            var sealConditions = awaitsDeadLetters ? conditions.union(.ifDeadLettersForwarded) : conditions
            if node.topology.isEnabled(.idleDeadLetters), awaitsDeadLetters,
                node.topology.effectiveArguments(of: record)["dead-letter-strategy"] != .string("at-least-once")
            {
                sealConditions.insert(.ignoringUnroutable)
            }
            handle.ask(while: isAwaited, { $0.seal($1, sealConditions) }) { [self] outcome in
                switch outcome {
                case nil where node.topology.queue(group: record.group) != nil:
                    // The queue exists but the session was lost, so the outcome is unknown. Retry.
                    break
                case .inUse(ready: 0, let heldCount, consumers: 0)? where mayWait && heldCount > 0: break
                default: return answer(outcome)
                }
                node.schedule(after: Self.retryPause) { [self] in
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

    /// Calls `action` once the queue has no pending dead letters, or on timeout. Used before an unconditional deletion.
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

    /// Deletes a closed connection's exclusive queues. `completion` runs when they are deleted or a retry is queued.
    func connectionGone(_ owner: ConnectionOwner, completion: @escaping () -> Void) {
        let queues = node.topology.exclusiveQueues(of: owner)
        afterDeadLetters(queues, within: Self.shortDeadLetterTimeout) { [self] in
            deleteInBatches(queues[...]) { [self] in cleanUp(.connectionClosed(owner), completion: completion) }
        }
    }

    /// The most queues of a closed connection that are deleted together. Every node applies a batch in one turn.
    private static let deletionBatchSize = 256

    /// Deletes queues one batch after another, until at most one batch is left or a deletion fails. The caller's
    /// `connectionClosed` command removes the rest.
    private func deleteInBatches(_ queues: ArraySlice<QueueRecord>, then completion: @escaping () -> Void) {
        guard queues.count > Self.deletionBatchSize else { return completion() }
        var unanswered = Self.deletionBatchSize
        var hasFailed = false
        for queue in queues.prefix(Self.deletionBatchSize) {
            node.propose(.deleteQueue(vhost: queue.vhost, name: queue.name, expected: queue.id)) { [self] result in
                precondition(unanswered > 0, "a proposal is answered once")
                unanswered -= 1
                if case .failure = result { hasFailed = true }
                guard unanswered == 0 else { return }
                deleteInBatches(hasFailed ? [] : queues.dropFirst(Self.deletionBatchSize), then: completion)
            }
        }
    }

    /// Proposes a change, and queues it for a retry if it fails. `completion` runs after the first attempt.
    func cleanUp(_ command: TopologyCommand, completion: @escaping () -> Void = {}) {
        node.propose(command) { [self] result in
            if case .failure = result { cleanups.append(command) }
            completion()
        }
    }

    func retryCleanups() {
        for command in exchange(&cleanups, with: []) { cleanUp(command) }
    }
}
