import Primitives

// Recalls dead letters from the forwarding consumer while it has blocked ones, so that an operator can act on them.
extension QueueMachine {
    /// Recalls one dead letter. The forwarder keeps the others, because only it knows which targets have stored them.
    /// - Returns: false if a copy may be in transit. It cannot be withdrawn, so the dead letter must not be changed.
    mutating func recallDeadLetter(at position: Position, into effects: inout [QueueEffect]) -> Bool {
        let guardsCopies = behaviour.guardsCopiesInTransit && !planted(.letterInTransitMoved)
        if let waiting = backlog.deadLetters.runs.message(at: position) {
            // A number shows that an earlier forwarder had the dead letter. The next one finds out what became of it.
            return !guardsCopies || !rules.hasDeadLetterExchange || waiting.run.state.deadLetterOffset == 0
        }
        guard behaviour.recallsSingleDeadLetters, !planted(.allLettersRecalled) else {
            recallAllDeadLetters(into: &effects)
            return true
        }
        guard let slot = deadLetterSlot, guardsCopies || backlog.deadLetters.blocked.count > 0,
            let number = consumers[slot].unsettled.number(of: position, near: scratch.lastRecalled)
        else { return true }
        scratch.lastRecalled = number
        guard !guardsCopies || backlog.deadLetters.idle.contains(number) else { return false }
        backlog.deadLetters.setIdle(false, number...number)
        take(number...number, from: slot, .unused)
        requeueCollectedMessages(.unused)
        effects.append(.recalled(consumers[slot].id.session, number...number))
        return true
    }

    /// Whether a copy comes from a replaced forwarder, whose floors are older than those of its successor. An operator
    /// may have recalled the dead letter since this queue refused the successor's copy.
    @inline(never)
    func isSuperseded(_ floor: DeadLetterFloor, of publisher: UInt64) -> Bool {
        behaviour.guardsCopiesInTransit && !planted(.lateCopyStored)
            && publishers.floor(of: publisher)?.isNewer(than: floor) ?? false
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
