public import Primitives
import QuorumQueue

extension QueueClient {
    /// Handles a message from the leader. Drops duplicates, messages from before the last handshake, and those from
    /// other nodes except `groupGone` (queue deleted). After a gap in the events, the client repeats its handshake.
    public mutating func receive(_ message: LeaderMessage, from node: NodeID, into events: inout [QueueClientEvent]) {
        guard !isGone else { return }
        invariant(phase == .detached || leader != nil, "a handshake ends when its leader is forgotten")
        switch message {
        case .notLeader(let epoch, let term, let hint):
            // Epoch 0 marks a reply to a status request. It may be stale, so ignore it after a successful handshake.
            guard node == leader, epoch == self.epoch || (epoch == 0 && phase != .attached && term >= self.term) else {
                return
            }
            handleNotLeader(by: node, term: term, hint: hint)
        case .resumeNeeded(let epoch):
            guard node == leader, epoch == self.epoch, phase != .detached else { return }
            startNewEpoch()
        case .resumed(let reply):
            guard node == leader, reply.epoch == epoch, phase == .resuming else { return }
            resumed(reply)
        case .events(let batch):
            guard node == leader, batch.epoch == epoch, phase == .attached, batch.number >= expectedNumber,
                batch.gateway == gateway, batch.incarnation == incarnation
            else { return }
            guard batch.number == expectedNumber else { return startNewEpoch() }
            expectedNumber += 1
            answerCount &+= 1
            for event in batch.events where phase == .attached { handle(event, into: &events) }
            release()
        case .status(let requestID, let ready, let unacknowledged, let consumers):
            guard node == leader, let index = statusRequests.firstIndex(where: { $0.requestID == requestID }) else {
                return
            }
            statusRequests.remove(at: index)
            answerCount &+= 1
            events.append(
                .status(requestID: requestID, ready: ready, unacknowledged: unacknowledged, consumers: consumers))
        case .groupGone:
            handleQueueGone()
            events.append(.queueGone)
        // Replies from stream replicas are handled by the code that sent the request, not by this client.
        case .stream: break
        }
    }

    private mutating func handleNotLeader(by node: NodeID, term: Term, hint: NodeID?) {
        if term > self.term { hintFollowed = false }
        if let hint, hint != node, term >= self.term, !hintFollowed {
            hintFollowed = true
            self.term = term
            follow(hint)
        } else {
            self.term = max(self.term, term)
            follow(nil)
            notLeaderNode = node
        }
    }

    private mutating func resumed(_ reply: ResumeReply) {
        phase = .attached
        answerCount &+= 1
        if reply.term > term {
            term = reply.term
            hintFollowed = false
        }
        acceptedThrough = reply.acceptedThrough
        let acceptedSessionNumbers = reply.sessions.contains { $0.lastApplied == nil } ? acceptedSessions : []
        for session in reply.sessions {
            guard let index = find(session.number) else { continue }
            if let applied = session.lastApplied {
                sessions[index].knownApplied = min(
                    max(sessions[index].knownApplied, applied), sessions[index].lastSequence)
            } else if sessions[index].knownApplied >= 1 || acceptedSessionNumbers.contains(session.number) {
                reopen(index)
            }
        }
        for session in reply.unlisted { closeUnlisted(session) }
    }

    /// The sessions with unanswered commands that are already in the leader's log, and so are not retransmitted.
    private var acceptedSessions: Set<UInt64> {
        var acceptedSessionNumbers: Set<UInt64> = []
        for index in 0..<retainedBatches.count where retainedBatches[index].id <= acceptedThrough {
            for span in retainedBatches[index].spans { acceptedSessionNumbers.insert(span.session) }
        }
        return acceptedSessionNumbers
    }

    /// Resends the `open` command of a session that the leader does not know, to find out whether it still exists. The
    /// state machine refuses the command if the session is closed, and ignores it if the leader was only lagging.
    private mutating func reopen(_ index: Int) {
        var encoder = CommandEncoder()
        encoder.session(id(sessions[index].number), firstSequence: 1, lowWater: sessions[index].answered)
        encoder.open()
        controlMessages.repairs.append(encoder.take())
    }

    /// Closes a session that the state machine has but this client does not know, using its next sequence number.
    private mutating func closeUnlisted(_ session: SessionProgress) {
        guard let applied = session.lastApplied, applied >= 1, applied < CommandLimits.number,
            sessionIndex(of: session.number) == nil
        else { return }
        var encoder = CommandEncoder()
        encoder.session(id(session.number), firstSequence: applied + 1, lowWater: applied)
        encoder.close()
        controlMessages.repairs.append(encoder.take())
    }

    private mutating func handleQueueGone() {
        isGone = true
        sessions.removeAll()
        retainedBatches.removeAll()
        encoder = CommandEncoder()
        encodingSpans.removeAll()
        encodingSession = 0
        settlingSessions.removeAll()
        controlMessages = ControlMessages()
        statusRequests.removeAll()
        retainedCommands = 0
        retainedBytes = 0
        stallTimer = nil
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
            sessionLost(number, .refused(reason), into: &events)
        case .sessionClosed(let number):
            sessionLost(number, .expired, into: &events)
        case .outOfSequence(let number, let expected):
            // The queue missed a command. Unless it has been answered since, repeat the handshake and retransmit.
            guard let index = find(number), expected > sessions[index].answered else { return }
            startNewEpoch()
        case .deliver(let number, let consumer, let first, let deliveryRecord, let bodies):
            deliver(number, consumer, first, deliveryRecord, bodies, into: &events)
        case .consumerGone(let number, let consumer): consumerGone(consumer, of: number, into: &events)
        case .positions(let number, let consumer, let offset):
            events.append(.positions(id(number), consumer: consumer, offset: offset))
        case .creditStatus(let number, let consumer, let through, let isActive):
            events.append(.creditStatus(id(number), consumer: consumer, skippedThrough: through, isActive: isActive))
        case .recalled(let number, let numbers): events.append(.recalled(id(number), numbers))
        case .reclaimed(let number, let consumer, let through):
            events.append(.reclaimed(id(number), consumer: consumer, through: through))
        case .held(let number, let consumer, let through): recordWithheld(consumer, of: number, through: through)
        }
    }

    private mutating func consumerGone(_ consumer: UInt32, of number: UInt64, into events: inout [QueueClientEvent]) {
        guard let index = find(number), let slot = sessions[index].consumer(consumer) else { return }
        // Ignore the report if the `attach` is not applied yet or the `detach` is: the consumer's absence is expected.
        let consumerState = sessions[index].consumers[slot]
        let applied = sessions[index].knownApplied
        guard consumerState.attachSequence <= applied,
            consumerState.detachSequence == 0 || consumerState.detachSequence > applied
        else {
            return
        }
        endFlow(of: sessions[index].consumers.remove(at: slot), in: number)
        guard !sessions[index].isClosing else { return }
        events.append(.consumerGone(id(number), consumer: consumer))
    }

    private mutating func applied(_ number: UInt64, _ through: UInt64, into events: inout [QueueClientEvent]) {
        guard let index = find(number), through > sessions[index].answered, through <= sessions[index].lastSequence
        else { return }
        invariant(
            !sessions[index].isClosing || sessions[index].closeSequence == sessions[index].lastSequence,
            "close is a session's last command")
        sessions[index].answered = through
        sessions[index].knownApplied = max(sessions[index].knownApplied, through)
        if sessions[index].hasDetachingConsumer {
            for consumer in sessions[index].takeDetached() { requeueUnsent(of: consumer, in: number) }
        }
        events.append(.applied(id(number), through: through))
        if sessions[index].isClosing && through >= sessions[index].closeSequence { remove(index) }
    }

    private mutating func outcome(
        _ number: UInt64, _ sequence: UInt64, _ outcome: Outcome, into events: inout [QueueClientEvent]
    ) {
        guard let index = find(number), sequence <= sessions[index].lastSequence,
            sequence > max(sessions[index].answered, sessions[index].lastOutcome)
        else { return }
        sessions[index].lastOutcome = sequence
        if case .consumerRefused = outcome {
            sessions[index].consumers.removeAll { $0.number != 0 && $0.attachSequence == sequence }
        }
        guard !sessions[index].isClosing else { return }
        events.append(.outcome(id(number), sequence: sequence, outcome))
    }

    private mutating func sessionLost(_ number: UInt64, _ reason: SessionLoss, into events: inout [QueueClientEvent]) {
        guard let index = find(number) else { return }
        invariant(
            !sessions[index].isClosing || sessions[index].bufferedSettlements.isEmpty,
            "a session's settlements are encoded before its close")
        let isClosing = sessions[index].isClosing
        remove(index)
        // Report no loss for a closing session: the queue may just have refused a duplicate of its `close` command.
        guard isClosing else { return events.append(.sessionLost(id(number), reason)) }
    }

    private mutating func remove(_ index: Int) {
        let number = sessions[index].number
        if !sessions[index].bufferedSettlements.isEmpty { settlingSessions.removeAll { $0 == number } }
        for consumer in sessions.remove(at: index).consumers { endFlow(of: consumer, in: number) }
    }

    private mutating func deliver(
        _ number: UInt64, _ consumer: UInt32, _ first: UInt64, _ deliveryRecord: DeliveryRecord,
        _ bodies: MessageBodies, into events: inout [QueueClientEvent]
    ) {
        guard let index = find(number), let slot = sessions[index].consumer(consumer),
            first <= CommandLimits.number
        else { return }
        let received = sessions[index].consumers[slot].received
        let last = first + UInt64(bodies.count) - 1
        guard last > received else { return }
        // A gap in delivery numbers is not a loss: those messages were requeued while this node was unreachable.
        let next = max(first, received + 1)
        // A delivery proves that the consumer was registered, so confirm the session's commands up to that `attach`.
        applied(number, sessions[index].consumers[slot].attachSequence, into: &events)
        invariant(sessionIndex(of: number) == index, "confirming an attach does not remove a session")
        guard let slot = sessions[index].consumer(consumer) else { return }
        sessions[index].consumers[slot].received = last
        guard !sessions[index].isClosing else { return }
        let newBodies = bodies.removingFirst(Int(next - first))
        events.append(
            .delivered(id(number), consumer: consumer, firstNumber: next, deliveryRecord, bodies: newBodies))
    }
}
