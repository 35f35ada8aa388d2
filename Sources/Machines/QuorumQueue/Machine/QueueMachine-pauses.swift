import Primitives

// Delivery can pause despite free prefetch capacity: a refused message backs off, or the consumer holds a suspect.
extension QueueMachine {
    /// How many more messages consumers may get while some messages back off; it may be negative.
    ///
    /// Each message in back-off counts against the consumers' prefetch, as it would if it were redelivered at once. It
    /// is therefore overtaken only by messages that could have overtaken it without the back-off.
    var creditDuringBackOff: Int {
        consumers.reduce(-delayed.backOffCount) { $1.isEligible && !$1.options.takesDeadLetters ? $0 + $1.credit : $0 }
    }

    /// If a consumer is about to get suspects, puts all but the first back and pauses the consumer.
    ///
    /// - Returns: the messages to deliver.
    @inline(never)
    mutating func isolateIfSuspect(_ run: MessageRun, at slot: Int) -> MessageRun {
        guard rules.isSuspect(run.state), consumers[slot].suspect == 0, consumers[slot].id.number != 0,
            consumers[slot].options.link == 0
        else { return run }
        consumers[slot].suspect = consumers[slot].nextNumber
        consumers[slot].pausedUntil = time.milliseconds + QueueRules.isolationTime
        service.recordPause(until: consumers[slot].pausedUntil)
        guard run.count > 1 else { return run }
        var rest = [run]
        let first = rest[0].split(at: 1)
        ready.insert(&rest)
        return first
    }

    /// Ends expired pauses. Iterates by session, because the order of slots differs between replicas.
    mutating func resumeConsumers() {
        service.nextResume = MessageState.never
        for slot in sessions.flatMap({ $0.consumers.map { Int($0.slot) } }) where consumers[slot].pausedUntil != 0 {
            if consumers[slot].pausedUntil > time.milliseconds {
                service.recordPause(until: consumers[slot].pausedUntil)
            } else {
                consumers[slot].pausedUntil = 0
                addToRotation(slot)
            }
        }
    }
}
