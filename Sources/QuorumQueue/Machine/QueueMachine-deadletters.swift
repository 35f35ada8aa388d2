import Primitives

// Messages that the queue is done with, on their way to the dead letter exchange.
extension QueueMachine {
    /// The queue is done with these messages: they go, or become dead letters. What has failed too often is kept even
    /// where nobody takes dead letters, so that an operator can look at it.
    mutating func deadLetter(_ run: MessageRun, _ reason: DeathReason) {
        traffic.ended += UInt64(run.count)
        guard rules.hasDeadLetterExchange || reason == .deliveryLimit && !rules.dropsFailed else {
            traffic.endings.dropped[reason] += UInt64(run.count)
            return annotations.remove(run)
        }
        traffic.endings.deadLettered[reason] += UInt64(run.count)
        var run = run
        run.state.death = reason
        run.state.expiry = MessageState.never
        deadLetters.append(run)
    }

    /// Dead letters.
    public var messagesDead: Int { deadLetters.count }

    /// Dead letters that are being published elsewhere: part of `messagesUnacknowledged`.
    public var deadLettersInFlight: Int {
        consumers.reduce(0) { $1.options.takesDeadLetters ? $0 + $1.unsettled.count : $0 }
    }

    /// Whether dead letters wait, and nobody is there to publish them elsewhere.
    public var lacksDeadLetterConsumer: Bool {
        guard rules.hasDeadLetterExchange, deadLetters.count > 0 else { return false }
        return deadLetterSlot.map { consumers[$0].isSuspended } ?? true
    }

    /// Makes way for another consumer of dead letters: true when there was none, or one whose node is not heard.
    mutating func replaceDeadLetterConsumer() -> Bool {
        guard let slot = deadLetterSlot else { return true }
        guard consumers[slot].isSuspended else { return false }
        requeueAll(from: slot, .unused)
        detach(slot)
        return true
    }

    mutating func serveDeadLetters(into effects: inout [QueueEffect]) {
        guard let slot = deadLetterSlot else { return }
        while !consumers[slot].isSuspended {
            let credit = consumers[slot].credit(exempting: deadLetters.blocked.count)
            guard credit > 0, let run = deadLetters.popFirst(limit: credit) else { return }
            give(run, to: slot, into: &effects)
        }
    }

    /// Ends the dead-letter consumer if it holds blocked letters, so that an operator's command includes them.
    mutating func recallBlockedLetters(into effects: inout [QueueEffect]) {
        guard let slot = deadLetterSlot, deadLetters.blocked.count > 0 else { return }
        requeueAll(from: slot, .unused)
        effects.append(.consumerGone(consumers[slot].id))
        detach(slot)
    }

    /// Dead letters wait for consumers again, as if they had never failed.
    mutating func reviveDeadLetters() {
        while var run = deadLetters.popFirst(limit: .max) {
            // Somebody had it before he rejected it.
            if version >= 4, run.state.death == .rejected { run.state.redelivered = true }
            run.state.death = nil
            run.state.deliveryCount = 0
            run.state.losses = 0
            scratch.returning.append(run)
        }
        if !scratch.returning.isEmpty { ready.insert(&scratch.returning) }
    }
}
