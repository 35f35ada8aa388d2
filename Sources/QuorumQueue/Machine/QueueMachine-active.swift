import Primitives

// Single active consumer: one is served, the others wait for it to go.
extension QueueMachine {
    mutating func serveActive(into effects: inout [QueueEffect]) {
        replaceSuspended()
        while hasMessage(), let slot = activate(), consumers[slot].credit > 0, !isOutranked(slot) {
            // Such a queue is meant to keep its order, whatever the prefetch count.
            guard delayed.backOffCount == 0 else { break }
            assign(to: slot, limit: consumers[slot].credit, into: &effects)
        }
        // Consumers with credit are told who is active, so for them the choice cannot wait for a message.
        guard activeCreditConsumer != nil || firstEligible.map({ consumers[$0].options.usesCredit }) == true else {
            return
        }
        _ = activate()
    }

    /// The node of the active consumer is not heard, and another consumer can take over: first what the old one holds
    /// goes back, so that the order stays.
    private mutating func replaceSuspended() {
        guard let slot = activeSlot, consumers[slot].isSuspended,
            service.levels.contains(where: { hasEligible($0) })
        else { return }
        activeSlot = nil
        takeLeft(from: slot)
        putBackLeft()
    }

    /// The consumer to serve: the one that is active, or the next in turn. In a quorum queue one of a higher priority
    /// takes over as soon as the active one holds nothing.
    private mutating func activate() -> Int? {
        if let slot = activeSlot {
            if consumers[slot].isSuspended { return nil }
            if consumers[slot].unsettled.count > 0 || !isOutranked(slot) { return slot }
            activeSlot = nil
            enlist(slot)
        }
        while let next = service.popFirst() {
            consumers[Int(next.slot)].isQueued = false
            guard consumers[Int(next.slot)].isEligible else { continue }
            activeSlot = Int(next.slot)
            return activeSlot
        }
        return nil
    }

    /// The consumer that `activate` would choose. The choice is made only when there is a message.
    var nextActiveSlot: Int? {
        guard rules.singleActiveConsumer else { return nil }
        if let slot = activeSlot, consumers[slot].unsettled.count > 0 || !isOutranked(slot) { return slot }
        return firstEligible
    }

    /// The first consumer in the rotation that can be served.
    private var firstEligible: Int? {
        for level in service.levels {
            for turn in 0..<level.slots.count where consumers[Int(level.slots[turn])].isEligible {
                return Int(level.slots[turn])
            }
        }
        return nil
    }

    private func isOutranked(_ slot: Int) -> Bool {
        if rules.isClassic { return false }
        return service.levels.contains { $0.priority > consumers[slot].options.priority && hasEligible($0) }
    }

    private func hasEligible(_ level: ServiceQueue.Level) -> Bool {
        (0..<level.slots.count).contains { consumers[Int(level.slots[$0])].isEligible }
    }
}
