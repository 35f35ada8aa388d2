import Primitives

// Single active consumer: only one consumer receives messages, and the others are on standby.
extension QueueMachine {
    mutating func serveActive(into effects: inout [QueueEffect]) {
        replaceSuspended()
        while hasMessage(), let slot = activate(), consumers[slot].credit > 0, !isOutranked(slot) {
            // This kind of queue must preserve message order at any prefetch count, so a back-off stops delivery.
            guard delayed.backOffCount == 0 else { break }
            assign(to: slot, limit: consumers[slot].credit, into: &effects)
        }
        // Consumers with credit are told who is active, so for them the choice cannot wait for a message.
        guard activeCreditConsumer != nil || firstEligible.map({ consumers[$0].options.usesCredit }) == true else {
            return
        }
        _ = activate()
    }

    /// Deactivates a suspended active consumer if another one can take over. Its unsettled messages are requeued first,
    /// to preserve message order.
    private mutating func replaceSuspended() {
        guard let slot = activeSlot, consumers[slot].isSuspended,
            service.levels.contains(where: { hasEligible($0) })
        else { return }
        activeSlot = nil
        takeLost(from: slot)
        requeueLost()
    }

    /// Returns the active consumer's slot (nil while it is suspended), activating the next in the rotation if needed.
    /// In a quorum queue, a higher-priority consumer takes over once the active one has no unsettled messages.
    private mutating func activate() -> Int? {
        if let slot = activeSlot {
            if consumers[slot].isSuspended { return nil }
            if consumers[slot].unsettled.count > 0 || !isOutranked(slot) { return slot }
            activeSlot = nil
            addToRotation(slot)
        }
        while let next = service.popFirst() {
            consumers[Int(next.slot)].isQueued = false
            guard consumers[Int(next.slot)].isEligible else { continue }
            activeSlot = Int(next.slot)
            return activeSlot
        }
        return nil
    }

    /// The slot of the active consumer, or of the one that `activate` would choose for the next message.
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
