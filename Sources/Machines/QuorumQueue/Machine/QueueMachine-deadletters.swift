import Primitives

// Dead letters, which stay in the queue until they have been published to the dead-letter exchange.
// A *slot* is a consumer's index in `consumers`. A *run* is consecutive messages of one log entry.
extension QueueMachine {
    /// Dead-letters messages, or drops them if there is no dead-letter exchange. Messages over the delivery limit are
    /// kept even then, unless `dropsAtDeliveryLimit` is set, so that an operator can inspect them.
    mutating func deadLetter(_ run: MessageRun, _ reason: DeathReason) {
        invariant(run.state.death == nil, "a message is dead-lettered only once")
        traffic.ended += UInt64(run.count)
        guard rules.hasDeadLetterExchange || reason == .deliveryLimit && !rules.dropsAtDeliveryLimit else {
            traffic.removals.dropped[reason] += UInt64(run.count)
            return backlog.forget(run)
        }
        traffic.removals.deadLettered[reason] += UInt64(run.count)
        backlog.jobs.free(run)
        var run = run
        run.state.death = reason
        run.state.expiry = MessageState.never
        if !rules.hasDeadLetterExchange, run.state.group != 0, backlog.ready.hasGroups,
            backlog.ready.groups.concurrency(of: run.state.group) == 1
        {
            run.state.holdsGroup = true
            backlog.ready.groups.adjustSlots(of: run.state.group, parked: Int(run.count))
        }
        backlog.deadLetters.append(run)
    }

    /// The number of dead letters in the queue, excluding those that are being forwarded.
    public var messagesDead: Int { backlog.deadLetters.count }

    /// The number of dead letters that are being forwarded. They count in `messagesUnacknowledged`.
    public var deadLettersInFlight: Int {
        consumers.reduce(0) { $1.options.takesDeadLetters ? $0 + $1.unsettled.count : $0 }
    }

    /// Whether the queue has dead letters, and the forwarder has found no route for any of them.
    public var hasOnlyUnroutableDeadLetters: Bool {
        let blocked = backlog.deadLetters.blocked
        return blocked.routingKey != nil && blocked.queue == nil && !blocked.hasFullSession
            && blocked.count >= unconfirmedDeadLetters
    }

    /// The number of gaps that this queue remembers in the numbers of other queues' dead letters and moved messages.
    public var deadLetterGapCount: Int { publishers.deadLetterGapCount }

    /// Whether dead letters are waiting while the consumer that forwards them is missing or on an unreachable node.
    /// Those that such a consumer holds count too, because nobody can forward or edit them until it is replaced.
    public var lacksDeadLetterConsumer: Bool {
        guard rules.hasDeadLetterExchange else { return false }
        guard let slot = deadLetterSlot else { return backlog.deadLetters.count > 0 }
        return consumers[slot].isSuspended && backlog.deadLetters.count + consumers[slot].unsettled.count > 0
    }

    /// Detaches the consumer that forwards dead letters if its node is unreachable. Returns whether another may attach.
    mutating func replaceDeadLetterConsumer() -> Bool {
        guard let slot = deadLetterSlot else { return true }
        guard consumers[slot].isSuspended else { return false }
        requeueAll(from: slot, .unused)
        detach(slot)
        return true
    }

    /// Delivers dead letters to the consumer that forwards them. Returns whether that unblocked a message group.
    mutating func serveDeadLetters(into effects: inout [QueueEffect]) -> Bool {
        guard let slot = deadLetterSlot else { return false }
        var hasFreedGroup = false
        while !consumers[slot].isSuspended {
            let credit = consumers[slot].credit(exempting: backlog.deadLetters.blocked.count)
            guard credit > 0, var run = backlog.deadLetters.popFirst(limit: credit) else { break }
            if run.state.holdsGroup { hasFreedGroup = true }
            backlog.ready.unpark(&run)
            if behaviour.numbersDeadLetters && run.state.deadLetterOffset == 0 {
                deadLetterNumbers.assign(to: &run)
                deadLetterNumbers.countPossibleDuplicates(run, in: &traffic)
            }
            recordDelivery(run, to: slot, into: &effects)
        }
        return hasFreedGroup
    }
}
