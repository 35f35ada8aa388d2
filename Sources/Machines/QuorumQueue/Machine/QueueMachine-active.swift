import Primitives

// Single active consumer: only one consumer receives messages, and the others are on standby.
// A *slot* is a consumer's index in `consumers`. A consumer is *suspended* while its node is unreachable.
extension QueueMachine {
    mutating func serveSingleActiveConsumer(into effects: inout [QueueEffect]) {
        replaceSuspendedConsumer(into: &effects)
        while hasMessage(), let slot = chooseActiveConsumer(), consumers[slot].credit > 0, !isOutranked(slot) {
            // A single active consumer must get messages in order, so delivery stops while one waits for a retry.
            guard backlog.delayed.backOffCount == 0 else { break }
            let limit = isLimited ? min(consumers[slot].credit, deliveryAllowance) : consumers[slot].credit
            guard limit > 0 else { break }
            assign(to: slot, limit: limit, into: &effects)
        }
        // AMQP 1.0 consumers are told whether they are active, so choose the active one even if the queue is empty.
        guard activeCreditConsumer != nil || firstEligible.map({ consumers[$0].options.usesCredit }) == true else {
            return
        }
        _ = chooseActiveConsumer()
    }

    /// Deactivates the single active consumer if its node is unreachable and another consumer can take over. Its
    /// unsettled messages are requeued first, to preserve message order.
    private mutating func replaceSuspendedConsumer(into effects: inout [QueueEffect]) {
        guard let slot = activeSlot, consumers[slot].isSuspended,
            rotation.levels.contains(where: { containsEligibleConsumer($0) })
        else { return }
        activeSlot = nil
        if behaviour.recordsReclaims && consumers[slot].unsettled.count > 0 {
            recordReclaim(from: slot, through: consumers[slot].nextNumber - 1, into: &effects)
        }
        takeFromLostConsumer(from: slot)
        requeueFromLostConsumers()
    }

    /// Returns the index of the single active consumer, choosing one if needed; nil while its node is unreachable. In a
    /// quorum queue, a higher-priority consumer takes over once the active one has no unsettled messages.
    private mutating func chooseActiveConsumer() -> Int? {
        if let slot = activeSlot {
            if consumers[slot].isSuspended { return nil }
            if consumers[slot].unsettled.count > 0 || !isOutranked(slot) { return slot }
            activeSlot = nil
            addToRotation(slot)
        }
        while let next = rotation.popFirst() {
            consumers[Int(next.slot)].isQueued = false
            guard consumers[Int(next.slot)].isEligible else { continue }
            activeSlot = Int(next.slot)
            return activeSlot
        }
        return nil
    }

    /// The index in `consumers` of the single active consumer, or of the one that the next message would activate.
    var nextActiveSlot: Int? {
        guard rules.singleActiveConsumer else { return nil }
        if let slot = activeSlot, consumers[slot].unsettled.count > 0 || !isOutranked(slot) { return slot }
        return firstEligible
    }

    /// The first consumer in round-robin order that can receive a message.
    var firstEligible: Int? {
        for level in rotation.levels {
            for position in 0..<level.slots.count where consumers[Int(level.slots[position])].isEligible {
                return Int(level.slots[position])
            }
        }
        return nil
    }

    private func isOutranked(_ slot: Int) -> Bool {
        if rules.isClassic { return false }
        return rotation.levels.contains {
            $0.priority > consumers[slot].options.priority && containsEligibleConsumer($0)
        }
    }

    private func containsEligibleConsumer(_ level: ConsumerRotation.Level) -> Bool {
        (0..<level.slots.count).contains { consumers[Int(level.slots[$0])].isEligible }
    }
}
