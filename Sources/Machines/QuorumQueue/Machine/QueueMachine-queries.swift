public import Primitives

/// The state of a message that is still in the queue, for invariant checkers.
package enum LiveMessageState: Hashable, Sendable {
    case ready
    /// The message waits for a publish delay or retry delay to end.
    case delayed
    /// The message is dead-lettered, and waits to be forwarded or for an operator to purge or requeue it.
    case dead(DeathReason)
    /// The message was delivered to this consumer and not yet settled.
    case held(ConsumerID)
    /// An operator is moving the message to another queue.
    case reserved
}

/// A consumer's state, for monitoring.
public struct ConsumerStatus: Hashable, Sendable {
    public var id: ConsumerID
    public var options: ConsumerOptions
    /// The effective prefetch limit.
    public var prefetch: UInt32
    public var unacknowledged: Int
    /// False if the consumer's node is unreachable, or if another one is the single active consumer.
    public var isActive: Bool
}

extension QueueMachine {
    public var messagesReady: Int { backlog.ready.count + messagesReservedAhead }
    /// The number of messages that are delivered but not settled, or reserved for a move.
    public var messagesUnacknowledged: Int { unsettledCount - messagesReservedAhead + backlog.reserved.count }
    /// The number of messages that wait for a publish delay or retry delay to end.
    public var messagesDelayed: Int { backlog.delayed.count }
    public var isEmpty: Bool {
        backlog.ready.isEmpty && unsettledCount == 0 && backlog.unreadyCount == 0 && stagedTransactions.isEmpty
    }
    /// The number of attached consumers, excluding the internal one that forwards dead letters.
    public var consumerCount: Int { attachedConsumerCount }
    /// The number of open client sessions, including those of unreachable nodes.
    public var sessionCount: Int { sessions.count }

    /// The IDs of the client sessions that a node has open on this queue, ascending.
    public func sessions(of node: NodeID) -> [SessionID] { sessionIndices(of: node).map { sessions[$0].id } }

    /// The nodes whose sessions get no deliveries because the leader reported them unreachable, ascending.
    public var suspendedNodes: [NodeID] {
        var nodes: [NodeID] = []
        for session in sessions where session.isSuspended && session.id.gateway.node != nodes.last {
            nodes.append(session.id.gateway.node)
        }
        return nodes
    }

    /// The nodes that have sessions, in ascending order, each with its newest known incarnation (start count). A new
    /// leader compares them with the nodes that are reachable.
    public var gatewayNodes: [(node: NodeID, incarnation: Incarnation)] {
        nodes.compactMap { sessionIndices(of: $0.id).isEmpty ? nil : ($0.id, $0.incarnation) }
    }

    /// The number of the session's last applied command; nil when there is no such session.
    public func lastApplied(_ session: SessionID) -> UInt64? {
        openSessionIndex(session).map { sessions[$0].lastApplied }
    }

    /// The session's consumers, in ascending order. Detached consumers and the `basic.get` pseudo-consumer (number 0)
    /// are included only if they have unsettled messages.
    public func consumers(of session: SessionID) -> [ConsumerID] {
        guard let index = openSessionIndex(session) else { return [] }
        return sessions[index].consumers.compactMap {
            $0.number != 0 || consumers[Int($0.slot)].unsettled.count > 0
                ? ConsumerID(session: session, number: $0.number) : nil
        }
    }

    /// Returns the given consumers that the queue has removed or not yet attached. Ignores number 0 (`basic.get`).
    public func replacedConsumers(of session: SessionID, among numbers: [UInt32]) -> [UInt32] {
        guard behaviour.replacesLostConsumers, let index = openSessionIndex(session) else { return [] }
        return numbers.filter { number in
            guard number != 0 else { return false }
            return sessions[index].slot(of: number).map { !consumers[$0].isAttached } ?? true
        }
    }

    /// Returns the consumer's unsettled deliveries numbered above `number`, as they were first sent.
    public func deliveries(to consumer: ConsumerID, after number: UInt64) -> [Delivery] {
        guard let index = openSessionIndex(consumer.session), let slot = sessions[index].slot(of: consumer.number)
        else {
            return []
        }
        let end = consumers[slot].firstReserved
        guard number < end - 1 else { return [] }
        return consumers[slot].unsettled.parts(in: number + 1...end - 1).map(consumers[slot].delivery)
    }

    /// The recorded results of the session's commands with sequence numbers above `sequence`, ascending.
    public func outcomes(of session: SessionID, after sequence: UInt64) -> [(sequence: UInt64, outcome: Outcome)] {
        guard let index = openSessionIndex(session) else { return [] }
        let first = sessions[index].firstOutcome(after: sequence)
        return sessions[index].outcomes[first...].map { ($0.sequence, $0.outcome) }
    }

    /// The monitoring state of each attached consumer, by ascending ID.
    public var consumerStatus: [ConsumerStatus] {
        sessions.flatMap { session in
            session.consumers.compactMap { sessionConsumer in
                let consumer = consumers[Int(sessionConsumer.slot)]
                guard consumer.isAttached && !consumer.options.takesDeadLetters else { return nil }
                return ConsumerStatus(
                    id: consumer.id, options: consumer.options, prefetch: consumer.prefetch,
                    unacknowledged: consumer.unsettled.count - Int(consumer.lookahead.reserved),
                    isActive: !consumer.isSuspended && (activeSlot.map { $0 == Int(sessionConsumer.slot) } ?? true))
            }
        }
    }

    /// Visits all messages in the queue, in ranges that each lie within one entry. The order is requeued, never
    /// delivered, grouped (in any order), delayed, reserved, dead-lettered, and then unsettled messages by consumer.
    public func forEachLive(_ visit: (_ index: LogIndex, _ ordinals: Range<Int>) -> Void) {
        func visitRun(_ first: Position, _ count: Int) {
            visit(first.index, Int(first.ordinal)..<Int(first.ordinal) + count)
        }
        func visitMessages(_ run: MessageRun) { visitRun(run.first, Int(run.count)) }
        backlog.ready.returned.forEach(visitMessages)
        backlog.ready.forEachLevel { $1.forEach { visitRun($0, $1) } }
        if backlog.ready.hasGroups { backlog.ready.groups.forEach(visitMessages) }
        backlog.delayed.forEach(visitMessages)
        backlog.reserved.forEach(visitMessages)
        backlog.deadLetters.forEach(visitMessages)
        for session in sessions {
            for consumer in session.consumers {
                consumers[Int(consumer.slot)].unsettled.forEach { visitMessages($0.messages) }
            }
        }
    }

    /// The IDs of all messages that are still in the queue, ascending. For invariant checkers.
    public func liveMessages() -> [MessageID] {
        var ids: [MessageID] = []
        forEachLive { index, ordinals in
            for ordinal in ordinals { ids.append(MessageID(index: index, ordinal: UInt16(ordinal))) }
        }
        return ids.sorted()
    }

    /// Visits each message with its state, in no particular order. For invariant checkers.
    package func forEachMessageState(_ visit: (Position, LiveMessageState) -> Void) {
        func visitRun(_ first: Position, _ count: Int, _ wait: LiveMessageState) {
            for offset in 0..<count { visit(first.advanced(by: offset), wait) }
        }
        func visitMessages(_ run: MessageRun, _ wait: LiveMessageState) { visitRun(run.first, Int(run.count), wait) }
        backlog.ready.returned.forEach { visitMessages($0, .ready) }
        backlog.ready.forEachLevel { $1.forEach { visitRun($0, $1, .ready) } }
        if backlog.ready.hasGroups { backlog.ready.groups.forEach { visitMessages($0, .ready) } }
        backlog.delayed.forEach { visitMessages($0, .delayed) }
        backlog.reserved.forEach { visitMessages($0, .reserved) }
        backlog.deadLetters.forEach { visitMessages($0, .dead($0.state.death ?? .rejected)) }
        for session in sessions {
            for sessionConsumer in session.consumers {
                let consumer = consumers[Int(sessionConsumer.slot)]
                consumer.unsettled.forEach { visitMessages($0.messages, .held(consumer.id)) }
            }
        }
    }

    func openSessionIndex(_ session: SessionID) -> Int? {
        let index = sessionIndex(of: session)
        return index < sessions.count && sessions[index].id == session ? index : nil
    }
}
