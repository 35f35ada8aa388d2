import Primitives

// Dead letters, which stay in the queue until they have been published to the dead-letter exchange.
extension QueueMachine {
    /// Dead-letters messages, or drops them if there is no dead-letter exchange. Messages over the delivery limit are
    /// kept even then, unless `dropsFailed` is set, so that an operator can inspect them.
    mutating func deadLetter(_ run: MessageRun, _ reason: DeathReason) {
        traffic.ended += UInt64(run.count)
        guard rules.hasDeadLetterExchange || reason == .deliveryLimit && !rules.dropsFailed else {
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

    /// Whether dead letters are waiting while the consumer that forwards them is missing or on an unreachable node.
    public var lacksDeadLetterConsumer: Bool {
        guard rules.hasDeadLetterExchange, backlog.deadLetters.count > 0 else { return false }
        return deadLetterSlot.map { consumers[$0].isSuspended } ?? true
    }

    /// Detaches the consumer that forwards dead letters if its node is unreachable. Returns whether another may attach.
    mutating func replaceDeadLetterConsumer() -> Bool {
        guard let slot = deadLetterSlot else { return true }
        guard consumers[slot].isSuspended else { return false }
        requeueAll(from: slot, .unused)
        detach(slot)
        return true
    }

    /// Passes dead letters to the consumer that forwards them. Returns whether that has freed a message group.
    mutating func serveDeadLetters(into effects: inout [QueueEffect]) -> Bool {
        guard let slot = deadLetterSlot else { return false }
        var hasFreedGroup = false
        while !consumers[slot].isSuspended {
            let credit = consumers[slot].credit(exempting: backlog.deadLetters.blocked.count)
            guard credit > 0, var run = backlog.deadLetters.popFirst(limit: credit) else { break }
            if run.state.holdsGroup { hasFreedGroup = true }
            backlog.ready.unpark(&run)
            if version >= 7 && run.state.letterOffset == 0 {
                letterNumbers.assign(to: &run)
                letterNumbers.countIfRecovered(run, in: &traffic)
            }
            give(run, to: slot, into: &effects)
        }
        return hasFreedGroup
    }

    /// The floor that a letter or a moved message carries. Earlier versions have no place for it in their snapshots.
    func floor(of run: EnqueueRun, in entry: Entry) -> LetterFloor? {
        run.floorOffset == 0 || version < 8 ? nil : entry.headers.withUnsafeBytes { run.floor(in: $0) }
    }

    /// Takes a letter that an operator has chosen from the forwarder, if that has blocked ones. It keeps the others,
    /// because only it knows which targets have them already.
    mutating func recallLetter(at position: Position, into effects: inout [QueueEffect]) {
        guard version >= 8, !planted(.recallsAllLetters) else { return recallBlockedLetters(into: &effects) }
        guard let slot = deadLetterSlot, backlog.deadLetters.blocked.count > 0,
            let number = consumers[slot].unsettled.number(of: position, near: scratch.lastRecalled)
        else { return }
        scratch.lastRecalled = number
        take(number...number, from: slot, .unused)
        requeueReturning(.unused)
        effects.append(.recalled(consumers[slot].id.session, number...number))
    }

    /// If the consumer forwards dead letters, returns the delivery numbers up to `last` that it no longer holds.
    public func recalledLetters(of consumer: ConsumerID, through last: UInt64) -> [ClosedRange<UInt64>] {
        guard version >= 8, let slot = deadLetterSlot, consumers[slot].id == consumer, last > 0 else { return [] }
        let last = min(last, CommandLimits.number)
        var (gaps, next): ([ClosedRange<UInt64>], UInt64) = ([], 1)
        consumers[slot].unsettled.forEach(in: 1...last) { run in
            if next < run.number { gaps.append(next...run.number - 1) }
            next = run.end
        }
        return next <= last ? gaps + [next...last] : gaps
    }

    /// Detaches the internal consumer that forwards dead letters, if some of them cannot be published. Its dead letters
    /// return to the queue, so that an operator's purge or requeue includes them.
    mutating func recallBlockedLetters(into effects: inout [QueueEffect]) {
        guard let slot = deadLetterSlot, backlog.deadLetters.blocked.count > 0 else { return }
        requeueAll(from: slot, .unused)
        effects.append(.consumerGone(consumers[slot].id))
        detach(slot)
    }
}
