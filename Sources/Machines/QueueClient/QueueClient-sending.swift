public import Primitives
import QuorumQueue

extension QueueClient {
    /// Records a leader change; `node` is nil if the leader is unknown. Older terms and duplicates are ignored.
    public mutating func leaderChanged(to node: NodeID?, term: Term) {
        guard term >= self.term, !isGone else { return }
        if term == self.term && node == leader { return }
        // The local replica may not know this term's leader yet. Keep the leader that the client is attached to.
        if term == self.term && node == nil && phase == .attached { return }
        if term > self.term { hintFollowed = false }
        self.term = term
        follow(node)
    }

    /// Handles the loss of a peer link and its in-flight messages. Call it before any message of the next connection.
    public mutating func peerLinkReset(_ node: NodeID) {
        if node == leader { startNewEpoch() }
    }

    /// Tries another replica of the queue, which either is the leader or answers `notLeader`. Used when the leader is
    /// unreachable and this node has no replica that would learn of its successor.
    public mutating func redirect(to member: NodeID) {
        guard member != leader, !isGone else { return }
        hintFollowed = false
        follow(member)
    }

    /// Whether the client must look for the leader on another replica: the known leader is unreachable, or requests are
    /// pending and the client knows no node to ask.
    public func needsRedirect(isUp: (NodeID) -> Bool) -> Bool {
        guard let leader else { return notLeaderNode == nil && needsTick }
        return !isUp(leader)
    }

    /// Handles a node becoming reachable again. If it is the leader, the client attaches to it again.
    public mutating func nodeUp(_ node: NodeID) {
        if node == leader { startNewEpoch() }
    }

    /// Appends the messages for the leader to `out`. Call it after each event loop iteration. Unsent commands are kept.
    /// - Parameter budget: the byte budget for batches, which the last batch may exceed. Attach and status requests are
    ///   always sent. `needsFlush` reports whether anything remains.
    public mutating func flush(budget: Int = .max, into out: inout [(NodeID, ClientMessage)]) {
        guard let leader, !isGone else { return }
        // Status requests follow the commands, so that the counts include the commands' effects.
        defer {
            for index in statusRequests.indices where !statusRequests[index].isSent {
                statusRequests[index].isSent = true
                let id = statusRequests[index].requestID
                let request: ClientMessage =
                    statusRequests[index].isDemand
                    ? .demand(gateway: gateway, requestID: id) : .status(gateway: gateway, requestID: id)
                out.append((leader, request))
            }
        }
        switch phase {
        case .detached:
            guard needsHandshake else { return }
            sendHandshake(leader, into: &out)
            sendFlowChanges(to: leader, into: &out)
            send(to: leader, budget: min(budget, QueueClient.preHandshakeByteLimit), into: &out)
        case .resuming:
            sendFlowChanges(to: leader, into: &out)
            send(to: leader, budget: min(budget, QueueClient.preHandshakeByteLimit - preHandshakeBytes), into: &out)
        case .attached:
            if !controlMessages.isEmpty {
                sendFlowChanges(to: leader, into: &out)
                for batch in controlMessages.repairs { send(batch, id: 0, to: leader, into: &out) }
                controlMessages.repairs.removeAll()
            }
            send(to: leader, budget: budget, into: &out)
        }
    }

    /// Checks for a stall. After `answerTimeout` without progress on unanswered requests, the next flush reattaches to
    /// the leader and retransmits. Call it every 100 ms or so while `needsTick`, and `flush` afterwards.
    /// - Parameter nextMember: chooses the next node to ask after one has answered `notLeader` without a usable hint.
    ///   Asking the same node again could fail for ever, if it is partitioned from the leader.
    public mutating func tick(now: Instant, nextMember: (_ after: NodeID) -> NodeID = { $0 }) {
        invariant(leader == nil || notLeaderNode == nil, "a refusal is remembered only while no leader is known")
        guard needsTick else {
            stallTimer = nil
            return
        }
        guard let stallTimer, stallTimer.answerCount == answerCount else {
            self.stallTimer = StallTimer(since: now, answerCount: answerCount)
            return
        }
        guard now - stallTimer.since >= stallTimeout else { return }
        self.stallTimer = StallTimer(since: now, answerCount: answerCount)
        if leader != nil {
            for index in statusRequests.indices { statusRequests[index].isSent = false }
            startNewEpoch()
        } else if let notLeaderNode {
            hintFollowed = false
            follow(nextMember(notLeaderNode))
        }
    }

    /// How long the client waits for an answer before it repeats its handshake with the leader.
    private var stallTimeout: Interval {
        leader == nil && notLeaderNode != nil ? QueueClient.leaderRetryDelay : QueueClient.answerTimeout
    }

    /// Whether a request or a retry is outstanding, so that `tick` must be called.
    public var needsTick: Bool {
        !isGone
            && (!retainedBatches.isEmpty || !encoder.isEmpty || !statusRequests.isEmpty || phase == .resuming
                || (leader == nil && notLeaderNode != nil && !sessions.isEmpty))
    }
}

extension QueueClient {
    /// Switches to the given leader, or to none. A new handshake is needed before commands are sent.
    mutating func follow(_ node: NodeID?) {
        leader = node
        notLeaderNode = nil
        for index in statusRequests.indices { statusRequests[index].isSent = false }
        startNewEpoch()
    }

    /// Makes the next flush start a new handshake with the leader. Late replies to the previous handshake are dropped.
    mutating func startNewEpoch() {
        phase = .detached
        epoch += 1
        controlMessages = ControlMessages()
    }

    private mutating func sendHandshake(_ leader: NodeID, into out: inout [(NodeID, ClientMessage)]) {
        precondition(phase == .detached, "two resume requests in one epoch")
        invariant(controlMessages.repairs.isEmpty, "the repairs for an earlier handshake are not sent after a new one")
        phase = .resuming
        nextNumber = 1
        expectedNumber = 1
        preHandshakeBytes = 0
        acceptedThrough = 0
        nextToSend = retainedBatches.first?.id ?? nextBatchID
        let request = ResumeRequest(
            gateway: gateway, incarnation: incarnation, epoch: epoch, sessions: sessions.map(\.resumed))
        out.append((leader, .resume(request)))
        resendPauses()
    }

    /// Sends command batches in order until at least `budget` bytes are sent.
    private mutating func send(to leader: NodeID, budget: Int, into out: inout [(NodeID, ClientMessage)]) {
        var budget = budget
        sendRetained(to: leader, budget: &budget, into: &out)
        guard budget > 0, nextToSend == nextBatchID, hasPending else { return }
        // `settlingSessions` is emptied first, so that `encodeSettlements` need not search it to remove each session.
        var sessionNumbers: [UInt64] = []
        swap(&sessionNumbers, &settlingSessions)
        for number in sessionNumbers { if let index = find(number) { encodeSettlements(index) } }
        sessionNumbers.removeAll(keepingCapacity: true)
        swap(&sessionNumbers, &settlingSessions)
        seal()
        sendRetained(to: leader, budget: &budget, into: &out)
    }

    private mutating func sendRetained(
        to leader: NodeID, budget: inout Int, into out: inout [(NodeID, ClientMessage)]
    ) {
        precondition(nextToSend <= nextBatchID, "a batch was sent before it was finished")
        invariant((retainedBatches.first?.id ?? nextBatchID) <= nextToSend, "no batch is dropped before it was sent")
        while budget > 0, let first = retainedBatches.first, nextToSend < nextBatchID {
            if defersLargeBatch || isWindowFull { break }
            let next = retainedBatches[Int(nextToSend - first.id)]
            nextToSend += 1
            if next.id <= acceptedThrough || next.spans.allSatisfy({ isKnownApplied($0) }) { continue }
            precondition(next.spans.allSatisfy { isWithinWindow($0) }, "the queue may forget an unanswered outcome")
            budget -= next.batch.byteCount
            if phase == .resuming { preHandshakeBytes += next.batch.byteCount }
            send(next.batch, id: next.id, to: leader, into: &out)
        }
        release()
    }

    /// Whether the next unsent batch, which must exist, would exceed the limit on commands in flight.
    var isWindowFull: Bool {
        guard retainedCommands > QueueClient.sendWindow, let first = retainedBatches.first, nextToSend > first.id else {
            return false
        }
        let end = retainedBatches[Int(nextToSend - first.id)].commands.upperBound
        return end - first.commands.lowerBound > QueueClient.sendWindow
    }

    /// Whether sending these commands keeps their session within `sendWindow` unanswered commands.
    private func isWithinWindow(_ span: BatchSpan) -> Bool {
        guard let index = sessionIndex(of: span.session) else { return true }
        return span.lastSequence <= sessions[index].answered + UInt64(QueueClient.sendWindow)
    }

    /// Whether the next batch is so large that it waits for the handshake reply, which says if the leader needs it.
    var defersLargeBatch: Bool {
        guard phase == .resuming, nextToSend < nextBatchID, let first = retainedBatches.first else { return false }
        return retainedBatches[Int(nextToSend - first.id)].batch.byteCount > EntryHeader.sizeLimit
    }

    private mutating func send(
        _ batch: CommandBatch, id: UInt64, to leader: NodeID, into out: inout [(NodeID, ClientMessage)]
    ) {
        invariant(
            id == 0 ? phase == .attached : phase != .detached,
            "commands follow the handshake, and repairs follow its answer")
        let message = CommandMessage(gateway: gateway, epoch: epoch, number: nextNumber, batchID: id, batch: batch)
        nextNumber += 1
        out.append((leader, .commands(message)))
    }

    /// Whether a session's commands in a batch need no retransmission, because they were applied or the session ended.
    private func isKnownApplied(_ span: BatchSpan) -> Bool {
        guard let index = sessionIndex(of: span.session) else { return true }
        return sessions[index].knownApplied >= span.lastSequence
    }

    /// Drops the oldest batches from the retransmission buffer once all their commands are answered.
    mutating func release() {
        while var first = retainedBatches.first, first.id < nextToSend {
            while first.answeredSpans < first.spans.count {
                let span = first.spans[first.answeredSpans]
                if let index = sessionIndex(of: span.session), sessions[index].answered < span.lastSequence { break }
                first.answeredSpans += 1
            }
            guard first.answeredSpans == first.spans.count else {
                retainedBatches[0] = first
                return
            }
            retainedBatches.popFirst()
            retainedCommands -= first.batch.commandCount
            retainedBytes -= first.batch.byteCount
            precondition(
                !retainedBatches.isEmpty || (retainedCommands == 0 && retainedBytes == 0), "the totals have drifted")
        }
    }
}
