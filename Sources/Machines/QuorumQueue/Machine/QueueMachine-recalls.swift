import Primitives

// Recalls dead letters from the forwarding consumer while it has blocked ones, so that an operator can act on them.
extension QueueMachine {
    /// Recalls one dead letter. The forwarder keeps the others, because only it knows which targets have stored them.
    mutating func recallDeadLetter(at position: Position, into effects: inout [QueueEffect]) {
        guard behaviour.recallsSingleDeadLetters, !planted(.recallsAllLetters) else {
            return recallAllDeadLetters(into: &effects)
        }
        guard let slot = deadLetterSlot, backlog.deadLetters.blocked.count > 0,
            let number = consumers[slot].unsettled.number(of: position, near: scratch.lastRecalled)
        else { return }
        scratch.lastRecalled = number
        take(number...number, from: slot, .unused)
        requeueCollectedMessages(.unused)
        effects.append(.recalled(consumers[slot].id.session, number...number))
    }

    mutating func recallAllDeadLetters(into effects: inout [QueueEffect]) {
        guard let slot = deadLetterSlot, backlog.deadLetters.blocked.count > 0 else { return }
        requeueAll(from: slot, .unused)
        effects.append(.consumerGone(consumers[slot].id))
        detach(slot)
    }

    /// If the consumer forwards dead letters, returns the delivery numbers up to `last` that it no longer holds.
    package func recalledDeadLetters(from consumer: ConsumerID, through last: UInt64) -> [ClosedRange<UInt64>] {
        guard behaviour.recallsSingleDeadLetters, let slot = deadLetterSlot,
            consumers[slot].id == consumer, last > 0
        else { return [] }
        let last = min(last, CommandLimits.number)
        var (gaps, next): ([ClosedRange<UInt64>], UInt64) = ([], 1)
        consumers[slot].unsettled.forEach(in: 1...last) { run in
            if next < run.number { gaps.append(next...run.number - 1) }
            next = run.end
        }
        return next <= last ? gaps + [next...last] : gaps
    }
}
