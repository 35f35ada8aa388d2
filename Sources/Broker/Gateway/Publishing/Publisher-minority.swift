import Primitives
import Topology

// A client that gets no confirm reconnects and resends its messages. If a node in a minority queued them, the queue
// would get one copy per attempt. They therefore wait in the connection, and are refused when the client leaves.
extension Publisher {
    /// A client that expects no confirm does not resend, and a client that uses credit has already been stopped.
    func mustAwaitMajority(for queues: [GroupID]) -> Bool {
        guard connection.isInMinority, mode == .confirming, flowControl.expectsConfirms, linkRound == nil,
            !connection.limitsPublishersByCredit, !publish.isComplete
        else { return false }
        // A worker may acknowledge its job before its result is confirmed. Refusing the result would then lose both.
        guard connection.channels.values.allSatisfy({ $0.traffic.deliveries.delivered == 0 }) else { return false }
        return queues.contains { gateway.node.topology.queue(group: $0)?.isTransient == false }
    }

    /// Calls `retry` when the node reaches a majority again, or `refused` after refusing the current message.
    func awaitMajority(holding body: Bytes, retry: @escaping () -> Void, refused: @escaping () -> Void) {
        invariant(mode == .confirming && !flowControl.isSuspended, "one publish in confirm mode waits at a time")
        flowControl.isSuspended = true
        connection.heldInput.wait(holding: body.count) { [self, channel] in
            channel.hasEnded || !connection.isInMinority || isLeaving
        } _: { [self, channel] in
            flowControl.endSuspension(at: gateway.now)
            guard !channel.hasEnded else { return }
            guard connection.isInMinority else { return retry() }
            let tag = ledger.publish(targets: 1)
            refuse(tag...tag, .unavailable)
            refused()
        }
        if isLeaving { connection.heldInput.recheckWaiters() }
    }

    private var isLeaving: Bool { flowControl.isLeaving || connection.output.hasLostSocket }

    /// Records that the client's close of the channel or connection is buffered after unexecuted frames.
    package func noteLeaving() {
        guard !flowControl.isLeaving else { return }
        flowControl.isLeaving = true
        connection.heldInput.recheckWaiters()
    }

    /// Sets whether the client waits for the next message's confirm, for protocols that choose this per message.
    package func expectConfirm(_ isExpected: Bool) { flowControl.expectsConfirms = isExpected }
}
