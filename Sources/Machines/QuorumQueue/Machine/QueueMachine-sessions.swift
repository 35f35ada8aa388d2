import Primitives

extension QueueMachine.Turn {
    /// Applies or refuses a session command. For a duplicate, it repeats the recorded outcome.
    ///
    /// - Parameter messages: for an enqueue, the ordinal of its first message and the end of its last body.
    mutating func apply(
        _ command: Command, at messages: (ordinal: Int, bodiesEnd: Int), of entry: Entry,
        to machine: inout QueueMachine, into effects: inout [QueueEffect]
    ) {
        if isRefused { return }
        if place == nil, command != .open, machine.planted(.opensUnknownSessions) {
            place = machine.revive(id, lastApplied: sequence - 1)
        }
        guard let place else {
            // A sealed queue does not reply. The sender is notified when the queue is deleted.
            guard !machine.isSealed else {
                isRefused = true
                return
            }
            if command == .open && sequence == 1 {
                sequence = 2
                if let refusal = machine.open(id, turn: &self, into: &effects) { refuse(refusal, into: &effects) }
            } else {
                refuse(.unknown, into: &effects)
            }
            return
        }
        let accepted = admit(command.count, at: place, of: &machine, into: &effects)
        if accepted == 0 { return }
        machine.prepare(for: command, into: &effects)
        switch command {
        case .enqueue(var run) where run.options.isLinked:
            let options = run.options
            run.options.publishingID = nil
            let first = Position(index: machine.appliedIndex, ordinal: messages.ordinal)
            machine.enqueue(fromLink: options, in: self, at: place, into: &effects) { [self] machine, effects in
                guard machine.isStream else {
                    return machine.enqueue(run, first, count: 1, in: self, at: place, into: &effects)
                }
                machine.appendToStream(run, last: 1, endingAt: messages.bodiesEnd, of: entry)
                return true
            }
        case .enqueue(let run)
        where machine.isStream || machine.stream != nil && entry.hasCopy(run, messages.bodiesEnd):
            machine.appendToStream(run, last: accepted, endingAt: messages.bodiesEnd, of: entry)
        case .stream(let embedded):
            guard !machine.apply(embedded, from: id, of: entry) else { break }
            machine.record(.consumerRefused(.limit), at: place, sequence: sequence - 1, into: &effects)
        case .enqueue(let run):
            let first = Position(index: machine.appliedIndex, ordinal: messages.ordinal + run.count - accepted)
            guard let id = run.options.publishingID else {
                machine.enqueue(run, first, count: accepted, in: self, at: place, into: &effects)
                break
            }
            guard !machine.publishers.know(id) else { break }
            if machine.enqueue(run, first, count: accepted, in: self, at: place, into: &effects) {
                machine.publishers.taken(id, at: machine.appliedIndex, version: machine.version)
            } else {
                machine.publishers.refused(id, at: machine.appliedIndex, version: machine.version)
            }
        case .close:
            machine.close(at: place)
            self.place = nil
        default:
            machine.apply(session: command, at: place, sequence: sequence - 1, into: &effects)
        }
    }

    private mutating func refuse(_ refusal: SessionRefusal, into effects: inout [QueueEffect]) {
        isRefused = true
        effects.append(.refused(id, refusal))
    }

    /// Checks the sequence numbers of `count` commands, and returns how many at the end are new. The earlier ones are
    /// duplicates, whose recorded outcomes are reported again.
    private mutating func admit(
        _ count: Int, at place: Int, of machine: inout QueueMachine, into effects: inout [QueueEffect]
    ) -> Int {
        let expected = machine.sessions[place].lastApplied + 1
        let first = sequence
        // A sealed queue replies only to duplicates. Senders of new commands are notified of the deletion instead.
        if machine.isSealed && first + UInt64(count) > expected {
            isRefused = true
            return 0
        }
        guard first <= expected else {
            isRefused = true
            effects.append(.outOfSequence(id, expected: expected))
            return 0
        }
        sequence += UInt64(count)
        if first < expected {
            machine.repeatOutcomes(at: place, from: first, before: min(sequence, expected), into: &effects)
        }
        var accepted = 0
        if sequence > expected {
            accepted = Int(sequence - expected)
            machine.sessions[place].lastApplied = sequence - 1
        } else if machine.planted(.repeatsNewest) && sequence == expected {
            accepted = count
        }
        machine.touch(place)
        return accepted
    }
}

extension QueueMachine {
    /// Notes that the session's progress is to be reported at the end of the entry.
    mutating func touch(_ place: Int) {
        if sessions[place].touchedBy == appliedIndex {
            scratch.touched[sessions[place].touchedPlace].through = sessions[place].lastApplied
        } else {
            sessions[place].touchedBy = appliedIndex
            sessions[place].touchedPlace = scratch.touched.count
            scratch.touched.append((sessions[place].id, sessions[place].lastApplied))
        }
    }

    func repeatOutcomes(at place: Int, from first: UInt64, before end: UInt64, into effects: inout [QueueEffect]) {
        let outcomes = sessions[place].outcomes
        var at = sessions[place].firstOutcome(after: first - 1)
        while at < outcomes.count && outcomes[at].sequence < end {
            effects.append(
                .outcome(sessions[place].id, sequence: outcomes[at].sequence, outcomes[at].outcome))
            at += 1
        }
    }

    /// Opens a session. A gateway's session IDs only increase, so a late duplicate cannot reopen a closed session.
    mutating func open(_ id: SessionID, turn: inout Turn, into effects: inout [QueueEffect]) -> SessionRefusal? {
        guard raiseIncarnation(of: id.gateway.node, to: id.incarnation, into: &effects) else { return .stale }
        guard raiseOpened(id) else { return .stale }
        guard sessions.count < settings.sessionLimit else { return .limit }
        let place = place(of: id)
        sessions.insert(Session(id: id, lastApplied: 1), at: place)
        turn.place = place
        touch(place)
        return nil
    }

    /// Notes the highest session that a gateway opened; false when `id` is not above it.
    private mutating func raiseOpened(_ id: SessionID) -> Bool {
        var at = 0
        while at < gateways.count && gateways[at].id < id.gateway { at += 1 }
        if at < gateways.count && gateways[at].id == id.gateway {
            let highest = (gateways[at].incarnation.rawValue, gateways[at].number)
            guard (id.incarnation.rawValue, id.number) > highest else { return false }
            gateways[at].incarnation = id.incarnation
            gateways[at].number = id.number
        } else {
            gateways.insert(
                GatewayRecord(id: id.gateway, incarnation: id.incarnation, number: id.number), at: at)
        }
        return true
    }

    mutating func close(at place: Int) {
        let hadConsumers = !sessions[place].consumers.isEmpty
        release(at: place)
        sessions.remove(at: place)
        if hadConsumers { sweep() }
    }

    /// Collects the unsettled messages of the session's consumers and frees their slots. `sweep` must follow.
    mutating func release(at place: Int) {
        for consumer in sessions[place].consumers {
            takeLeft(from: Int(consumer.slot))
            free(Int(consumer.slot))
        }
        sessions[place].consumers = []
        endStreamSession(sessions[place].id)
    }

    /// Requeues the messages that calls of `release` have collected, and removes freed consumers from the rotation.
    mutating func sweep() {
        putBackLeft()
        let all = consumers
        service.remove { all[Int($0)].isGone }
        if freeSlots.count == consumers.count {
            consumers = []
            freeSlots = []
        }
    }

    /// Reopens a closed session. Only the planted bug `opensUnknownSessions` calls it.
    fileprivate mutating func revive(_ id: SessionID, lastApplied: UInt64) -> Int {
        let place = place(of: id)
        sessions.insert(Session(id: id, lastApplied: lastApplied), at: place)
        return place
    }

    #if TEST_HOOKS
        /// A planted bug: closes every session, as a snapshot without sessions would.
        package mutating func forgetSessions() {
            for place in sessions.indices.reversed() { close(at: place) }
        }
    #endif
}
