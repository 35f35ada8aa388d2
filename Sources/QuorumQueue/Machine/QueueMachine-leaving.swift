import Primitives

// What consumers that have ended leave behind, and who takes their places.
extension QueueMachine {
    /// Takes from a consumer that has ended, or whose node is given up, what it holds; `putBackLeft` has to follow. Of
    /// what it was sent it worked on the oldest: that one has failed, and nobody has tried the others. Each `basic.get`
    /// was for a message to work on.
    mutating func takeLeft(from slot: Int) {
        guard version >= 2 else { return takeAll(from: slot, .failed) }
        guard !consumers[slot].options.takesDeadLetters else { return takeAll(from: slot, .unused) }
        guard let oldest = consumers[slot].unsettled.first else { return }
        let last = consumers[slot].id.number == 0 ? CommandLimits.number : oldest
        swap(&scratch.failing, &scratch.returning)
        take(oldest...last, from: slot, .failed)
        swap(&scratch.failing, &scratch.returning)
        takeAll(from: slot, .unused)
    }

    /// Puts back what was taken from one or more consumers.
    mutating func putBackLeft() {
        guard version >= 2 else { return putBack(.failed) }
        swap(&scratch.failing, &scratch.returning)
        putBack(.failed)
        swap(&scratch.failing, &scratch.returning)
        putBack(.unused)
    }

    /// Makes way for a consumer that has to be alone, or that finds one who has to be: those in the way go where their
    /// nodes are not heard. Should these come back, they are told.
    /// - Returns: whether nobody is in the way.
    mutating func makeWay(for options: ConsumerOptions, into effects: inout [QueueEffect]) -> Bool {
        guard exclusiveSlot != nil || options.exclusive && attachedConsumers > 0 else { return true }
        guard version >= 2 else { return false }
        // In an order that all replicas have, which that of the slots is not.
        let slots = sessions.flatMap { $0.consumers.map { Int($0.slot) } }.filter {
            consumers[$0].isAttached && !consumers[$0].options.takesDeadLetters
        }
        guard slots.allSatisfy({ consumers[$0].isSuspended }) else { return false }
        for slot in slots { takeLeft(from: slot) }
        putBackLeft()
        for slot in slots {
            effects.append(.consumerGone(consumers[slot].id))
            detach(slot)
        }
        return true
    }
}
