import Primitives
import QueueClient
package import QuorumQueue
import Topology

extension Operations {
    /// Applies a bulk action, such as a purge, and answers with the number of affected messages. The command is
    /// withdrawn if the caller stops waiting.
    package func perform(_ action: BulkAction, on name: String, _ answer: @escaping Answer<UInt64>) {
        withQueue(name, .read, answer) { record, ifGone throws(Refusal) in
            try Operations.checkNotStream(record, for: "queue.purge")
            let done = { (outcome: Outcome?) in
                if case .purged(let count)? = outcome { answer(.success(count)) } else { ifGone() }
            }
            gateway.queues.whenAnswered(by: record, while: isAwaited) {
                if let channel { return channel.session(for: record.group).perform(action, while: isAwaited, done) }
                guard let handle = gateway.queues.existing(record.group) else { return ifGone() }
                handle.ask(while: isAwaited, { $0.perform($1, action) }, done)
            }
        }
    }

    /// Deletes the queue that currently has the name, if the conditions hold. Answers with the number of ready
    /// messages, or nil if the queue does not exist.
    ///
    /// - Parameter isCounted: false if the caller does not need the number. Counting waits for the queue's leader.
    package func deleteQueue(
        _ name: String, _ conditions: SealConditions, isCounted: Bool = true, _ answer: @escaping Answer<UInt64?>
    ) {
        attempt(answer) { () throws(Refusal) in
            let name = access.normalizedName(queue: name)
            try access.check(.configure, queue: name)
            try requireCurrentMetadata()
            guard let record = topology.queue(name, vhost: vhost) else { return answer(.success(nil)) }
            try access.checkExclusive(record)
            updateRecentDeclarations { $0.forget(.queue(name)) }
            if record.type == .stream {
                try deleteStream(record, conditions, answer)
            } else if !conditions.isEmpty, !gateway.planted(.deletionNotSealed) {
                sealAndDelete(record, conditions, answer)
            } else if isCounted {
                countAndDelete(record, answer)
            } else {
                gateway.deleter.afterDeadLetters(record) { delete(record, ready: 0, answer) }
            }
        }
    }

    /// As in RabbitMQ, no messages are reported for a stream.
    private func deleteStream(
        _ stream: QueueRecord, _ conditions: SealConditions, _ answer: @escaping Answer<UInt64?>
    ) throws(Refusal) {
        guard conditions.contains(.ifUnused) else {
            return conditions.isEmpty ? delete(stream, ready: 0, answer) : deleteIfEmpty(stream, answer)
        }
        guard topology.isEnabled(.streamConsumerQueries) else {
            throw .invalid("if-unused cannot be checked for a stream until all nodes have been upgraded")
        }
        gateway.streams.consumerSearch.findConsumer(of: stream.group, while: isAwaited) { isFound in
            if isFound { return answer(.failure(conditionFailure(stream, ready: 0, consumers: 1))) }
            if conditions.contains(.ifEmpty) { deleteIfEmpty(stream, answer) } else { delete(stream, ready: 0, answer) }
        }
    }

    /// Counts before sealing, because a seal ignores a stream's messages before `QueueBehaviour.sealsOnlyEmptyStreams`.
    private func deleteIfEmpty(_ stream: QueueRecord, _ answer: @escaping Answer<UInt64?>) {
        gateway.queues.counts(of: stream) { countsAnswer in
            guard isAwaited() else { return }
            guard let ready = countsAnswer.counts?.ready else { return deleteIfEmpty(stream, answer) }
            guard ready == 0 else { return answer(.failure(conditionFailure(stream, ready: ready, consumers: 0))) }
            sealAndDelete(stream, .ifEmpty, answer)
        }
    }

    private func sealAndDelete(_ record: QueueRecord, _ conditions: SealConditions, _ answer: @escaping Answer<UInt64?>)
    {
        var conditions = conditions
        // RabbitMQ's if-empty counts only ready messages for a classic queue, and clients rely on that.
        if conditions.contains(.ifEmpty), record.declaredType != .quorum {
            conditions.insert(.ignoringHeld)
        }
        gateway.deleter.seal(record, conditions, while: isAwaited) { outcome in
            guard isAwaited() else { return }
            switch outcome {
            case .sealed(let ready)?: delete(record, ready: ready, answer)
            case .inUse(let ready, _, let consumers)?:
                answer(.failure(conditionFailure(record, ready: ready, consumers: consumers)))
            // The queue was deleted concurrently.
            case _?, nil: delete(record, ready: 0, answer)
            }
        }
    }

    private func countAndDelete(_ record: QueueRecord, _ answer: @escaping Answer<UInt64?>) {
        gateway.queues.counts(of: record) { countsAnswer in
            guard isAwaited() else { return }
            let ready = (countsAnswer.counts ?? .empty).ready
            gateway.deleter.afterDeadLetters(record) { delete(record, ready: ready, answer) }
        }
    }

    /// The refusal for a failed deletion condition, with RabbitMQ's text where one exists.
    private func conditionFailure(_ record: QueueRecord, ready: UInt64, consumers: UInt64) -> Refusal {
        let heldMessagesObjection = "not empty: it has delayed, parked or unacknowledged messages"
        return .needed(
            .queue(record.name, vhost: vhost),
            objection: consumers > 0 ? "in use" : ready > 0 ? "not empty" : heldMessagesObjection)
    }

    private func delete(_ record: QueueRecord, ready: UInt64, _ answer: @escaping Answer<UInt64?>) {
        propose(.deleteQueue(vhost: vhost, name: record.name, expected: record.id), answer) { answer(.success(ready)) }
    }
}

extension SealConditions {
    package init(ifEmpty: Bool, ifUnused: Bool) {
        self = []
        if ifEmpty { insert(.ifEmpty) }
        if ifUnused { insert(.ifUnused) }
    }
}
