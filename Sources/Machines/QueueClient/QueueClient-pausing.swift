import Primitives
public import QuorumQueue

/// Control messages for the current leader. After a reconnect, the client recomputes them instead of resending them.
struct ControlMessages: Sendable {
    /// Commands that reopen sessions unknown to the leader, or close sessions unknown to this client.
    var repairs: [CommandBatch] = []
    /// The unsent requests to pause, resume or end consumers' deliveries, in order.
    var flows: [FlowChange] = []

    var isEmpty: Bool { repairs.isEmpty && flows.isEmpty }
}

extension QueueClient {
    /// Asks the leader to withhold or resume a consumer's deliveries. The messages stay assigned to the consumer, and
    /// those already in flight still arrive.
    ///
    /// A pause is not replicated. If the consumer is detached, the messages that it was never sent are requeued.
    public mutating func setPaused(_ session: SessionID, consumer: UInt32, _ isPaused: Bool) {
        precondition(consumer != 0, "the answers to basic.get cannot be paused")
        guard let index = open(session), let slot = sessions[index].consumer(consumer),
            sessions[index].consumers[slot].isPaused != isPaused
        else { return }
        sessions[index].consumers[slot].isPaused = isPaused
        sessions[index].consumers[slot].wasPaused = true
        let received = sessions[index].consumers[slot].received
        controlMessages.flows.append(
            FlowChange(session: session.number, consumer: consumer, isPaused ? .paused : .flowing, received: received))
    }

    /// Requeues the messages that the leader withholds from a paused consumer, so that other consumers can have them.
    /// If a leader still delivers them to this consumer, the client drops them as duplicates.
    ///
    /// - Returns: the last of their delivery numbers; nil if none is held back.
    @discardableResult
    public mutating func returnHeld(_ session: SessionID, consumer: UInt32) -> UInt64? {
        guard let index = open(session), let slot = sessions[index].consumer(consumer) else { return nil }
        let state = sessions[index].consumers[slot]
        guard state.isPaused, state.withheldThrough > state.received else { return nil }
        sessions[index].consumers[slot].received = state.withheldThrough
        `return`(session, consumer: consumer, state.received + 1...state.withheldThrough, .unused)
        // Tell the leader to drop the requeued deliveries, which would otherwise accumulate during a long pause.
        controlMessages.flows.append(
            FlowChange(session: session.number, consumer: consumer, .paused, received: state.withheldThrough))
        return state.withheldThrough
    }

    mutating func recordWithheld(_ consumer: UInt32, of session: UInt64, through: UInt64) {
        guard let index = find(session), let slot = sessions[index].consumer(consumer) else { return }
        sessions[index].consumers[slot].withheldThrough = max(sessions[index].consumers[slot].withheldThrough, through)
    }

    /// Tells the leader again which consumers are paused, because each new handshake clears the leader's record.
    mutating func resendPauses() {
        controlMessages.flows.removeAll()
        for session in sessions {
            for consumer in session.consumers where consumer.isPaused {
                controlMessages.flows.append(FlowChange(session: session.number, consumer: consumer.number, .paused))
            }
        }
    }

    /// Once a consumer's cancel is confirmed, requeues the messages that it was assigned while paused but never sent.
    mutating func requeueUnsent(of consumer: ClientConsumer, in session: UInt64) {
        guard consumer.wasPaused, consumer.received < CommandLimits.number else { return }
        `return`(id(session), consumer: consumer.number, consumer.received + 1...CommandLimits.number, .unused)
        endFlow(of: consumer, in: session)
    }

    /// Lets the leader forget the pause of a consumer that is gone.
    mutating func endFlow(of consumer: ClientConsumer, in session: UInt64) {
        if consumer.isPaused {
            controlMessages.flows.append(FlowChange(session: session, consumer: consumer.number, .ended))
        }
    }

    mutating func sendFlowChanges(to leader: NodeID, into out: inout [(NodeID, ClientMessage)]) {
        invariant(phase != .detached, "flow changes follow the handshake, which resets the leader's pauses")
        guard !controlMessages.flows.isEmpty else { return }
        out.append(
            (
                leader,
                .flow(FlowMessage(gateway: gateway, epoch: epoch, number: nextNumber, changes: controlMessages.flows))
            ))
        nextNumber += 1
        controlMessages.flows = []
    }
}
