import Primitives

// Delivery can pause although a consumer is below its prefetch limit: while a nacked message waits for its retry, or
// while the consumer holds a suspected poison message.
extension QueueMachine {
    /// How many more messages consumers may get while nacked messages wait for their retry; it may be negative.
    ///
    /// Each waiting message uses up one unit of prefetch, as if it had been redelivered at once. The retry delay
    /// therefore lets no additional messages get ahead of it.
    var creditDuringBackOff: Int {
        guard !behaviour.backsOffOnlySerialConsumers else { return hasSingleSerialConsumer ? 0 : Int(Int32.max) }
        return consumers.reduce(-backlog.delayed.backOffCount) {
            $1.isEligible && !$1.options.takesDeadLetters ? $0 + $1.credit : $0
        }
    }

    /// Whether the queue has a single consumer that takes one message at a time, and so relies on strict order.
    var hasSingleSerialConsumer: Bool {
        attachedConsumerCount == 1
            && consumers.contains {
                $0.isAttached && !$0.options.takesDeadLetters
                    && ($0.prefetch == 1 || $0.options.usesCredit && $0.creditLimit <= $0.nextNumber)
            }
    }

    /// Delivers suspected poison messages one at a time: requeues all but the first, and pauses the consumer.
    ///
    /// - Returns: the messages to deliver.
    @inline(never)
    mutating func isolateIfPoisonous(_ run: MessageRun, at slot: Int) -> MessageRun {
        guard rules.isPoisonCandidate(run.state), consumers[slot].poisonCandidate == 0, consumers[slot].id.number != 0,
            consumers[slot].options.link == 0
        else { return run }
        consumers[slot].poisonCandidate = consumers[slot].nextNumber
        consumers[slot].pausedUntil = time.milliseconds + QueueRules.isolationTime
        rotation.recordPause(until: consumers[slot].pausedUntil)
        guard run.count > 1 else { return run }
        var rest = [run]
        let first = rest[0].split(at: 1)
        backlog.ready.insert(&rest)
        return first
    }

    /// Resumes delivery to consumers whose pause has expired, in session order so that all replicas agree.
    mutating func resumeConsumers() {
        rotation.nextResume = MessageState.never
        for slot in sessions.flatMap({ $0.consumers.map { Int($0.slot) } }) where consumers[slot].pausedUntil != 0 {
            if consumers[slot].pausedUntil > time.milliseconds {
                rotation.recordPause(until: consumers[slot].pausedUntil)
            } else {
                consumers[slot].pausedUntil = 0
                addToRotation(slot)
            }
        }
    }
}
