import Primitives

/// Takes dead letters back from a forwarder that has blocked ones, so that an operator's request includes them.
package enum LetterRecall {
    /// The forwarder keeps the other letters, because only it knows which targets have them already.
    static func recall(_ position: Position, in queue: inout QueueMachine, into effects: inout [QueueEffect]) {
        guard queue.behaviour.recallsSingleDeadLetters, !queue.planted(.recallsAllLetters) else {
            return recallAll(in: &queue, into: &effects)
        }
        guard let slot = queue.deadLetterSlot, queue.backlog.deadLetters.blocked.count > 0,
            let number = queue.consumers[slot].unsettled.number(of: position, near: queue.scratch.lastRecalled)
        else { return }
        queue.scratch.lastRecalled = number
        queue.take(number...number, from: slot, .unused)
        queue.requeueReturning(.unused)
        effects.append(.recalled(queue.consumers[slot].id.session, number...number))
    }

    /// Detaches the forwarder.
    static func recallAll(in queue: inout QueueMachine, into effects: inout [QueueEffect]) {
        guard let slot = queue.deadLetterSlot, queue.backlog.deadLetters.blocked.count > 0 else { return }
        queue.requeueAll(from: slot, .unused)
        effects.append(.consumerGone(queue.consumers[slot].id))
        queue.detach(slot)
    }

    /// If the consumer forwards dead letters, returns the delivery numbers up to `last` that it no longer holds.
    package static func recalled(
        from consumer: ConsumerID, through last: UInt64, in queue: borrowing QueueMachine
    ) -> [ClosedRange<UInt64>] {
        guard queue.behaviour.recallsSingleDeadLetters, let slot = queue.deadLetterSlot,
            queue.consumers[slot].id == consumer, last > 0
        else { return [] }
        let last = min(last, CommandLimits.number)
        var (gaps, next): ([ClosedRange<UInt64>], UInt64) = ([], 1)
        queue.consumers[slot].unsettled.forEach(in: 1...last) { run in
            if next < run.number { gaps.append(next...run.number - 1) }
            next = run.end
        }
        return next <= last ? gaps + [next...last] : gaps
    }
}
