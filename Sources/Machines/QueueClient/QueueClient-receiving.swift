public import Primitives
import QuorumQueue

extension QueueClient {
    /// Handles a message from the leader. Duplicates and messages from another node or epoch are dropped, except
    /// `groupGone`, which any node may send. A gap in the leader's events makes the client resume.
    public mutating func receive(_ message: LeaderMessage, from node: NodeID, into events: inout [QueueClientEvent]) {
        guard !isGone else { return }
        switch message {
        case .notLeader(let epoch, let term, let hint):
            // The rejection of a status request has epoch 0. It may be stale, so an attached client ignores it.
            guard node == leader, epoch == self.epoch || (epoch == 0 && phase != .attached && term >= self.term) else {
                return
            }
            disowned(by: node, term: term, hint: hint)
        case .resumeNeeded(let epoch):
            guard node == leader, epoch == self.epoch, phase != .detached else { return }
            startOver()
        case .resumed(let reply):
            guard node == leader, reply.epoch == epoch, phase == .resuming else { return }
            resumed(reply)
        case .events(let stretch):
            guard node == leader, stretch.epoch == epoch, phase == .attached, stretch.number >= expectedNumber,
                stretch.gateway == gateway, stretch.incarnation == incarnation
            else { return }
            guard stretch.number == expectedNumber else { return startOver() }
            expectedNumber += 1
            progress &+= 1
            for event in stretch.events where phase == .attached { handle(event, into: &events) }
            release()
        case .status(let requestID, let ready, let unacknowledged, let consumers):
            guard node == leader, let place = statuses.firstIndex(where: { $0.requestID == requestID }) else { return }
            statuses.remove(at: place)
            progress &+= 1
            events.append(
                .status(requestID: requestID, ready: ready, unacknowledged: unacknowledged, consumers: consumers))
        case .groupGone:
            vanish()
            events.append(.queueGone)
        // The sender of the `StreamQuestion` handles the answer.
        case .stream: break
        }
    }

    private mutating func disowned(by node: NodeID, term: Term, hint: NodeID?) {
        if term > self.term { hintFollowed = false }
        if let hint, hint != node, term >= self.term, !hintFollowed {
            hintFollowed = true
            self.term = term
            follow(hint)
        } else {
            self.term = max(self.term, term)
            follow(nil)
            disowner = node
        }
    }

    private mutating func resumed(_ reply: ResumeReply) {
        phase = .attached
        progress &+= 1
        if reply.term > term {
            term = reply.term
            hintFollowed = false
        }
        acceptedThrough = reply.acceptedThrough
        let taken = reply.sessions.contains { $0.lastApplied == nil } ? takenSessions : []
        for session in reply.sessions {
            guard let place = find(session.number) else { continue }
            if let applied = session.lastApplied {
                sessions[place].knownApplied = min(
                    max(sessions[place].knownApplied, applied), sessions[place].lastSequence)
            } else if sessions[place].knownApplied >= 1 || taken.contains(session.number) {
                reopen(place)
            }
        }
        for session in reply.unlisted { forget(session) }
    }

    /// The sessions with commands in retained batches that the leader has appended, which are not retransmitted.
    private var takenSessions: Set<UInt64> {
        var taken: Set<UInt64> = []
        for place in 0..<retained.count where retained[place].id <= acceptedThrough {
            for span in retained[place].spans { taken.insert(span.session) }
        }
        return taken
    }

    /// Repeats the `open` of a session that the leader does not know, although it was appended or applied. The state
    /// machine refuses the command if the session is closed, and ignores it if the leader was only lagging.
    private mutating func reopen(_ place: Int) {
        var encoder = CommandEncoder()
        encoder.session(id(sessions[place].number), firstSequence: 1, lowWater: sessions[place].answered)
        encoder.open()
        notices.repairs.append(encoder.take())
    }

    /// Closes a session that the state machine has but this client does not know, using its next sequence number.
    private mutating func forget(_ session: SessionProgress) {
        guard let applied = session.lastApplied, applied >= 1, applied < CommandLimits.number,
            place(of: session.number) == nil
        else { return }
        var encoder = CommandEncoder()
        encoder.session(id(session.number), firstSequence: applied + 1, lowWater: applied)
        encoder.close()
        notices.repairs.append(encoder.take())
    }

    private mutating func vanish() {
        isGone = true
        sessions.removeAll()
        retained.removeAll()
        encoder = CommandEncoder()
        encodingSpans.removeAll()
        encodingSession = 0
        encodedPublishes = 0
        publishWait.count = 0
        settlingSessions.removeAll()
        notices = EpochNotices()
        statuses.removeAll()
        retainedCommands = 0
        retainedBytes = 0
        watch = nil
    }
}

// MARK: Events

extension QueueClient {
    private mutating func handle(_ event: LeaderEvent, into events: inout [QueueClientEvent]) {
        switch event {
        case .applied(let number, let through):
            applied(number, through, into: &events)
        case .outcome(let number, let sequence, let outcome):
            self.outcome(number, sequence, outcome, into: &events)
        case .refused(let number, let reason):
            lost(number, .refused(reason), into: &events)
        case .sessionClosed(let number):
            lost(number, .expired, into: &events)
        case .outOfSequence(let number, let expected):
            // An earlier command was lost. The event is ignored if the expected command is already answered.
            guard let place = find(number), expected > sessions[place].answered else { return }
            startOver()
        case .deliver(let number, let consumer, let first, let history, let bodies):
            deliver(number, consumer, first, history, bodies, into: &events)
        case .consumerGone(let number, let consumer): gone(consumer, of: number, into: &events)
        case .positions(let number, let consumer, let offset):
            events.append(.positions(id(number), consumer: consumer, offset: offset))
        case .creditStatus(let number, let consumer, let through, let isActive):
            events.append(.creditStatus(id(number), consumer: consumer, skippedThrough: through, isActive: isActive))
        case .held(let number, let consumer, let through): noteHeld(consumer, of: number, through: through)
        }
    }

    private mutating func gone(_ consumer: UInt32, of number: UInt64, into events: inout [QueueClientEvent]) {
        guard let place = find(number), let slot = sessions[place].consumer(consumer) else { return }
        // The leader also reports consumers that are not attached yet or already detached. Ignore those.
        let (known, applied) = (sessions[place].consumers[slot], sessions[place].knownApplied)
        guard known.attachSequence <= applied, known.detachSequence == 0 || known.detachSequence > applied else {
            return
        }
        endFlow(of: sessions[place].consumers.remove(at: slot), in: number)
        guard !sessions[place].isClosing else { return }
        events.append(.consumerGone(id(number), consumer: consumer))
    }

    private mutating func applied(_ number: UInt64, _ through: UInt64, into events: inout [QueueClientEvent]) {
        guard let place = find(number), through > sessions[place].answered, through <= sessions[place].lastSequence
        else { return }
        sessions[place].answered = through
        sessions[place].knownApplied = max(sessions[place].knownApplied, through)
        if sessions[place].hasDetaching {
            for consumer in sessions[place].takeDetached() { returnUnsent(of: consumer, in: number) }
        }
        events.append(.applied(id(number), through: through))
        if sessions[place].isClosing && through >= sessions[place].closeSequence { remove(place) }
    }

    private mutating func outcome(
        _ number: UInt64, _ sequence: UInt64, _ outcome: Outcome, into events: inout [QueueClientEvent]
    ) {
        guard let place = find(number), sequence <= sessions[place].lastSequence,
            sequence > max(sessions[place].answered, sessions[place].lastOutcome)
        else { return }
        sessions[place].lastOutcome = sequence
        if case .consumerRefused = outcome {
            sessions[place].consumers.removeAll { $0.number != 0 && $0.attachSequence == sequence }
        }
        guard !sessions[place].isClosing else { return }
        events.append(.outcome(id(number), sequence: sequence, outcome))
    }

    private mutating func lost(_ number: UInt64, _ reason: SessionLoss, into events: inout [QueueClientEvent]) {
        guard let place = find(number) else { return }
        let isClosing = sessions[place].isClosing
        remove(place)
        // A retransmitted close is refused if the first one was applied. The session is gone, so that is a success.
        guard isClosing else { return events.append(.sessionLost(id(number), reason)) }
    }

    private mutating func remove(_ place: Int) {
        let number = sessions[place].number
        if !sessions[place].settling.isEmpty { settlingSessions.removeAll { $0 == number } }
        for consumer in sessions.remove(at: place).consumers { endFlow(of: consumer, in: number) }
    }

    private mutating func deliver(
        _ number: UInt64, _ consumer: UInt32, _ first: UInt64, _ history: MessageHistory,
        _ bodies: MessageBodies, into events: inout [QueueClientEvent]
    ) {
        guard let place = find(number), let slot = sessions[place].consumer(consumer),
            first <= CommandLimits.number
        else { return }
        let received = sessions[place].consumers[slot].received
        let last = first + UInt64(bodies.count) - 1
        guard last > received else { return }
        // An attachment loses no deliveries. A gap covers messages that were requeued while this node was unreachable.
        let next = max(first, received + 1)
        // A delivery proves that the attach was applied. Outcomes precede deliveries, so no earlier one is missing.
        applied(number, sessions[place].consumers[slot].attachSequence, into: &events)
        guard let slot = sessions[place].consumer(consumer) else { return }
        sessions[place].consumers[slot].received = last
        guard !sessions[place].isClosing else { return }
        let fresh = bodies.removingFirst(Int(next - first))
        events.append(
            .delivered(
                id(number), consumer: consumer, firstNumber: next, history, bodies: fresh))
    }
}
