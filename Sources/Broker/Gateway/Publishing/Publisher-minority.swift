import Primitives
import Topology

// A client that gets no confirm leaves and sends its messages again. If a node in a minority kept them, the queue would
// get a copy from each attempt. So they wait in their connection, and are refused when the client leaves.
extension Publisher {
    /// A client that expects no confirm does not send again, and one with credit has been stopped already.
    func mustAwaitMajority(for queues: [GroupID]) -> Bool {
        guard connection.isInMinority, mode == .confirming, pace.expectsConfirms, linkRound == nil,
            !connection.limitsPublishersByCredit, !publish.isComplete
        else { return false }
        // A worker may acknowledge its job without waiting for the confirm of the result. Both would then be gone.
        guard connection.channels.values.allSatisfy({ $0.traffic.deliveries.delivered == 0 }) else { return false }
        return queues.contains { gateway.node.topology.queue(group: $0)?.isTransient == false }
    }

    /// Calls `retry` once the node reaches a majority, or `refused` after it has refused the present message.
    func awaitMajority(holding body: Bytes, retry: @escaping () -> Void, refused: @escaping () -> Void) {
        pace.isSuspended = true
        connection.heldInput.wait(holding: body.count) { [self, channel] in
            channel.hasEnded || !connection.isInMinority || isLeaving
        } _: { [self, channel] in
            pace.endSuspension(at: gateway.now)
            guard !channel.hasEnded else { return }
            guard connection.isInMinority else { return retry() }
            let tag = ledger.publish(targets: 1)
            refuse(tag...tag, .unavailable)
            refused()
        }
        if isLeaving { connection.heldInput.review() }
    }

    private var isLeaving: Bool { pace.isLeaving || connection.output.hasLostSocket }

    /// The client has asked to close the channel or its connection, behind frames that have not been executed.
    package func noteLeaving() {
        guard !pace.isLeaving else { return }
        pace.isLeaving = true
        connection.heldInput.review()
    }

    /// Says whether the client waits for the confirm of the next message, in a protocol that decides this for each.
    package func expectConfirm(_ isExpected: Bool) { pace.expectsConfirms = isExpected }
}
