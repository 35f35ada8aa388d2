import Primitives

// Leader-only commands. Those whose names begin with `gateway` report on a node that has client sessions.
extension QueueMachine {
    mutating func apply(leaderCommand command: Command, of entry: Entry, into effects: inout [QueueEffect]) {
        switch command {
        case .gatewayDown(let node): suspendSessions(node)
        case .gatewayUp(let node, let incarnation):
            if raiseIncarnation(of: node, to: incarnation, into: &effects) { resumeSessions(node) }
        case .gatewayOverdue(let node): markOverdue(node)
        case .gatewayExpired(let node):
            closeSessions(of: node, into: &effects) { $0.isSuspended }
        case .detachUnknown(let id): detachUnknown(id)
        case .configure(let rules, let index): configure(rules, asOf: index)
        case .upgrade(let version):
            if !behaviour.snapshotsAbandonment && QueueBehaviour(version).snapshotsAbandonment {
                hasHadConsumer = attachedConsumerCount > 0
            }
            if QueueMachine.versions.contains(version) { self.version = max(self.version, version) }
            if behaviour.reappliesRulesAtUpgrade { configure(rules, asOf: rulesIndex) }
        case .sealUnused: if attachedConsumerCount == 0 { isSealed = true } else { effects.append(.stays) }
        case .setClockLead(let milliseconds): setClockLead(milliseconds)
        case .forgetKeys(let count): backlog.jobs.evictRememberedKeys(keeping: Int(count))
        case .forgetGaps(let count): publishers.forgetGaps(keeping: Int(count))
        case .leaderStream(let streamCommand): _ = apply(streamCommand, from: nil, of: entry)
        default:
            // A `tick` command only advances the clock, which the log entry's timestamp has already done.
            break
        }
    }

    func sessionIndices(of node: NodeID) -> Range<Int> {
        func first(_ node: UInt16, _ number: UInt64) -> Int {
            sessionIndex(
                of: SessionID(
                    gateway: GatewayID(node: NodeID(node), loop: number == 0 ? 0 : .max),
                    incarnation: Incarnation(number == 0 ? 0 : .max), number: number))
        }
        // Session numbers are below `.max`, so searching for `.max` finds the index after the node's last session.
        return first(node.rawValue, 0)..<first(node.rawValue, .max)
    }

    private mutating func suspendSessions(_ node: NodeID) {
        for index in sessionIndices(of: node) {
            sessions[index].isSuspended = true
            for consumer in sessions[index].consumers { consumers[Int(consumer.slot)].isSuspended = true }
        }
    }

    private mutating func resumeSessions(_ node: NodeID) {
        for index in sessionIndices(of: node) where sessions[index].isSuspended {
            (sessions[index].isSuspended, sessions[index].isOverdue) = (false, false)
            for consumer in sessions[index].consumers {
                consumers[Int(consumer.slot)].isSuspended = false
                addToRotation(Int(consumer.slot))
            }
        }
    }

    /// Records a node's incarnation (start count), and closes the sessions from its earlier starts. Returns false if a
    /// newer incarnation is known.
    mutating func raiseIncarnation(
        of node: NodeID, to incarnation: Incarnation, into effects: inout [QueueEffect]
    ) -> Bool {
        var at = 0
        while at < nodes.count && nodes[at].id < node { at += 1 }
        if at == nodes.count || nodes[at].id != node {
            nodes.insert(NodeRecord(id: node, incarnation: incarnation), at: at)
            return true
        }
        guard nodes[at].incarnation <= incarnation else { return false }
        if nodes[at].incarnation < incarnation {
            nodes[at].incarnation = incarnation
            closeSessions(of: node, into: &effects) { $0.id.incarnation < incarnation }
        }
        return true
    }

    private mutating func closeSessions(
        of node: NodeID, into effects: inout [QueueEffect], where shouldClose: (Session) -> Bool
    ) {
        let indices = sessionIndices(of: node)
        var keptEnd = indices.lowerBound
        for index in indices {
            if shouldClose(sessions[index]) {
                effects.append(.sessionClosed(sessions[index].id))
                release(at: index)
            } else {
                sessions.swapAt(keptEnd, index)
                keptEnd += 1
            }
        }
        if keptEnd == indices.upperBound { return }
        sessions.removeSubrange(keptEnd..<indices.upperBound)
        cleanUpClosedSessions()
    }

    /// Detaches a consumer that the client's node has no record of. No application saw the consumer's messages, so they
    /// are requeued without counting as failed deliveries.
    private mutating func detachUnknown(_ id: ConsumerID) {
        guard let index = openSessionIndex(id.session), let slot = sessions[index].slot(of: id.number) else { return }
        requeueAll(from: slot, .unused)
        if id.number != 0 { detach(slot) }
    }
}
