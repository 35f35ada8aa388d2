import Primitives

// Client sessions. `planted` tests for a bug that the simulator injects, and is always false in a server.
extension QueueMachine.CommandContext {
    /// Applies or refuses a session command. For a duplicate, it repeats the recorded outcome.
    ///
    /// - Parameter messages: where the command lies in the log entry: first message number, end of bodies, header.
    mutating func apply(
        _ command: Command, at messages: (ordinal: Int, bodiesEnd: Int, header: Range<Int>), of entry: Entry,
        to machine: inout QueueMachine, into effects: inout [QueueEffect]
    ) {
        if isRefused { return }
        if sessionIndex == nil, command != .open, machine.planted(.expiredSessionRevived) {
            sessionIndex = machine.reopenSession(id, lastApplied: sequence - 1)
        }
        guard let sessionIndex else {
            // A queue that awaits deletion does not reply. The sender is notified when the queue is deleted.
            guard !machine.isSealed else {
                isRefused = true
                return
            }
            if command == .open && sequence == 1 {
                sequence = 2
                if let refusal = machine.open(id, context: &self, into: &effects) { refuse(refusal, into: &effects) }
            } else {
                refuse(.unknown, into: &effects)
            }
            return
        }
        let newCommandCount = checkSequence(command.count, at: sessionIndex, of: &machine, into: &effects)
        if newCommandCount == 0 { return }
        invariant(
            machine.scratch.runsToRequeue.isEmpty && machine.scratch.failedRunsToRequeue.isEmpty,
            "the previous command has requeued all messages that it took")
        if machine.rotation.reservingSlot != nil { machine.endReservation(before: command, from: id) }
        machine.prepare(for: command, into: &effects)
        switch command {
        case .enqueue(let run) where run.options.isStaged:
            let first = Position(index: machine.appliedIndex, ordinal: messages.ordinal)
            machine.stage(run, first, newCount: newCommandCount, header: messages.header, of: entry, from: id)
        case .enqueue(var run) where run.options.isLinked:
            let options = run.options
            run.options.publishingID = nil
            let first = Position(index: machine.appliedIndex, ordinal: messages.ordinal)
            machine.enqueue(fromLink: options, in: self, at: sessionIndex, into: &effects) { [self] machine, effects in
                guard machine.isStream else {
                    return machine.enqueue(run, first, count: 1, of: entry, in: self, at: sessionIndex, into: &effects)
                }
                machine.appendToStream(run, last: 1, endingAt: messages.bodiesEnd, of: entry)
                return true
            }
        case .enqueue(let run)
        where machine.isStream || machine.stream != nil && entry.hasCopiedChunks(run, messages.bodiesEnd):
            machine.appendToStream(run, last: newCommandCount, endingAt: messages.bodiesEnd, of: entry)
        case .stream(let streamCommand):
            guard !machine.apply(streamCommand, from: id, of: entry) else { break }
            machine.record(.consumerRefused(.limit), at: sessionIndex, sequence: sequence - 1, into: &effects)
        case .enqueue(let run):
            let first = Position(index: machine.appliedIndex, ordinal: messages.ordinal + run.count - newCommandCount)
            machine.enqueue(
                unlessDuplicate: run, first, count: newCommandCount, of: entry, in: self, at: sessionIndex,
                into: &effects)
        case .stageSettlements: machine.stageSettlements(of: id)
        case .commit(let count): machine.commit(messages: Int(count), in: self, at: sessionIndex, into: &effects)
        case .transactionPart(let part):
            let outcome = machine.decideAdmission(part, from: sessionIndex, entry, into: &effects)
            machine.record(outcome, at: sessionIndex, sequence: sequence - 1, into: &effects)
        case .close:
            machine.close(at: sessionIndex)
            self.sessionIndex = nil
        default:
            guard
                machine.stagedTransactions.isEmpty
                    || !machine.stage(command, header: messages.header, of: entry, from: id)
            else { break }
            machine.apply(session: command, at: sessionIndex, sequence: sequence - 1, into: &effects)
        }
    }

    private mutating func refuse(_ refusal: SessionRefusal, into effects: inout [QueueEffect]) {
        isRefused = true
        effects.append(.refused(id, refusal))
    }

    /// Checks the sequence numbers of `count` commands, and returns how many at the end are new. The earlier ones are
    /// duplicates, whose recorded outcomes are reported again.
    private mutating func checkSequence(
        _ count: Int, at sessionIndex: Int, of machine: inout QueueMachine, into effects: inout [QueueEffect]
    ) -> Int {
        invariant(machine.sessions[sessionIndex].id == id, "the cached session index is still valid")
        let expectedSequence = machine.sessions[sessionIndex].lastApplied + 1
        let first = sequence
        // A queue that awaits deletion ignores new commands. Their senders are notified once it is deleted.
        if machine.isSealed && first + UInt64(count) > expectedSequence {
            isRefused = true
            return 0
        }
        guard first <= expectedSequence else {
            isRefused = true
            effects.append(.outOfSequence(id, expected: expectedSequence))
            return 0
        }
        sequence += UInt64(count)
        if first < expectedSequence {
            machine.repeatOutcomes(
                at: sessionIndex, from: first, before: min(sequence, expectedSequence), into: &effects)
        }
        var newCommandCount = 0
        if sequence > expectedSequence {
            newCommandCount = Int(sequence - expectedSequence)
            machine.sessions[sessionIndex].lastApplied = sequence - 1
        } else if machine.planted(.resentCommandsRepeated) && sequence == expectedSequence {
            newCommandCount = count
        }
        machine.scheduleConfirmation(sessionIndex)
        return newCommandCount
    }
}

extension QueueMachine {
    /// Stores the last `count` messages of an enqueue command, unless its publishing ID shows that the queue has them.
    @inline(__always)
    mutating func enqueue(
        unlessDuplicate run: EnqueueRun, _ first: Position, count: Int, of entry: Entry, in context: CommandContext,
        at index: Int, into effects: inout [QueueEffect]
    ) {
        guard let id = run.options.publishingID else {
            enqueue(run, first, count: count, of: entry, in: context, at: index, into: &effects)
            return
        }
        let floor = run.floor(in: entry, version: version)
        guard !publishers.isDuplicate(id, floor: floor) else { return }
        if let floor, !run.options.isKept, isSuperseded(floor, of: id.publisher) {
            return record(.rejected(.superseded), at: index, sequence: context.sequence - 1, into: &effects)
        }
        let isDeadLetter = run.options.isDeadLetter
        // Record a dead letter as accepted if this full queue dead-lettered it again: its source resends it only after
        // a failover, and that copy is a duplicate.
        if enqueue(run, first, count: count, of: entry, in: context, at: index, into: &effects)
            || isDeadLetter && behaviour.numbersDeadLetters
                && sessions[index].outcomes.last?.outcome == .rejected(.deadLettered)
        {
            if isDeadLetter && publishers.mayHaveEvicted(id) { traffic.recordPossibleDuplicates(1) }
            publishers.recordAccepted(id, at: appliedIndex, version: version, isDeadLetter: isDeadLetter, floor: floor)
        } else {
            publishers.recordRefused(id, at: appliedIndex, version: version, floor: floor)
        }
    }

    /// Schedules a report of the session's last applied sequence number for the end of the current log entry.
    mutating func scheduleConfirmation(_ sessionIndex: Int) {
        if sessions[sessionIndex].lastCommandEntry == appliedIndex {
            invariant(
                scratch.pendingConfirmations[sessions[sessionIndex].confirmationIndex].session
                    == sessions[sessionIndex].id,
                "a confirmation goes to the session whose commands were applied")
            scratch.pendingConfirmations[sessions[sessionIndex].confirmationIndex].through =
                sessions[sessionIndex].lastApplied
        } else {
            sessions[sessionIndex].lastCommandEntry = appliedIndex
            sessions[sessionIndex].confirmationIndex = scratch.pendingConfirmations.count
            scratch.pendingConfirmations.append((sessions[sessionIndex].id, sessions[sessionIndex].lastApplied))
        }
    }

    func repeatOutcomes(at sessionIndex: Int, from first: UInt64, before end: UInt64, into effects: inout [QueueEffect])
    {
        let outcomes = sessions[sessionIndex].outcomes
        var at = sessions[sessionIndex].firstOutcome(after: first - 1)
        while at < outcomes.count && outcomes[at].sequence < end {
            effects.append(.outcome(sessions[sessionIndex].id, sequence: outcomes[at].sequence, outcomes[at].outcome))
            at += 1
        }
    }

    /// Opens a session. Each sender's session IDs must increase, so a late duplicate cannot reopen a closed session.
    mutating func open(_ id: SessionID, context: inout CommandContext, into effects: inout [QueueEffect])
        -> SessionRefusal?
    {
        guard raiseIncarnation(of: id.gateway.node, to: id.incarnation, into: &effects) else { return .stale }
        guard recordHighestSessionID(id) else { return .stale }
        // A spool holds confirmed messages, so its replay is never refused. That session closes at once.
        guard sessions.count < settings.sessionLimit || id.gateway.loop == SpooledBatches.replayLoop else {
            return .limit
        }
        let sessionIndex = sessionIndex(of: id)
        sessions.insert(Session(id: id, lastApplied: 1), at: sessionIndex)
        context.sessionIndex = sessionIndex
        scheduleConfirmation(sessionIndex)
        return nil
    }

    /// Records `id` as the highest session ID that its sender has opened. Returns false if it is not the highest.
    private mutating func recordHighestSessionID(_ id: SessionID) -> Bool {
        var at = 0
        while at < gateways.count && gateways[at].id < id.gateway { at += 1 }
        if at < gateways.count && gateways[at].id == id.gateway {
            let highest = (gateways[at].incarnation.rawValue, gateways[at].number)
            guard (id.incarnation.rawValue, id.number) > highest else { return false }
            gateways[at].incarnation = id.incarnation
            gateways[at].number = id.number
        } else {
            gateways.insert(GatewayRecord(id: id.gateway, incarnation: id.incarnation, number: id.number), at: at)
        }
        return true
    }

    mutating func close(at sessionIndex: Int) {
        let hadConsumers = !sessions[sessionIndex].consumers.isEmpty
        release(at: sessionIndex)
        sessions.remove(at: sessionIndex)
        if hadConsumers { cleanUpClosedSessions() }
    }

    /// Deletes a closing session's consumers and collects unsettled messages for `cleanUpClosedSessions` to requeue.
    mutating func release(at sessionIndex: Int) {
        for consumer in sessions[sessionIndex].consumers {
            takeFromLostConsumer(from: Int(consumer.slot))
            free(Int(consumer.slot))
        }
        sessions[sessionIndex].consumers = []
        takeStagedTransaction(of: sessions[sessionIndex].id)
        endStreamSession(sessions[sessionIndex].id)
    }

    /// Requeues the messages of closed sessions, and removes their consumers from the round-robin order.
    mutating func cleanUpClosedSessions() {
        requeueFromLostConsumers()
        let consumersCopy = consumers
        rotation.remove { consumersCopy[Int($0)].isGone }
        if freeSlots.count == consumers.count {
            consumers = []
            freeSlots = []
        }
    }

    /// Reopens a closed session. Only the simulator's injected bug `opensUnknownSessions` calls it.
    fileprivate mutating func reopenSession(_ id: SessionID, lastApplied: UInt64) -> Int {
        let sessionIndex = sessionIndex(of: id)
        sessions.insert(Session(id: id, lastApplied: lastApplied), at: sessionIndex)
        return sessionIndex
    }

    #if TEST_HOOKS
        /// A bug for the simulator to inject: closes every session, as if a snapshot had omitted them.
        package mutating func forgetSessions() {
            for sessionIndex in sessions.indices.reversed() { close(at: sessionIndex) }
        }
    #endif
}
