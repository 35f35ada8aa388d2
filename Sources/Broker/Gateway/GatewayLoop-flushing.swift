import Primitives
import QueueClient
import Topology

/// Work that waits for the end of the tick, or for a peer link to drain.
struct FlushState {
    fileprivate static let sliceLimit = 16 << 20
    /// Output of at least this size is flushed last, because writing it takes several times as long as a confirm.
    fileprivate static let bulkSize = 32 << 10

    fileprivate var dirtyConnections: [GatewayConnection] = []
    /// Connections that sent direct replies to another node and are not read until a peer link has drained.
    var waitingForPeerLink: [GatewayConnection] = []
    /// The work that publishers may still cause before the next flush.
    var workBudget = PublishWorkBudget()
    /// The bytes of large bodies that may still be copied to sockets before the next flush ends.
    var sliceAllowance = FlushState.sliceLimit
    var spareRouteBuffer: RouteBuffer?
}

extension GatewayLoop {
    func peerLinkDrained() {
        queues.resumeDeferred()
        resumeReading()
    }

    /// Resumes reading from senders of direct replies. Another reply over a congested peer link pauses them again.
    func resumeReading() {
        guard !flushing.waitingForPeerLink.isEmpty else { return }
        let pausedConnections = flushing.waitingForPeerLink
        flushing.waitingForPeerLink = []
        for connection in pausedConnections { connection.peerLinkDrained() }
    }

    /// Sends all buffered output at the end of an event loop iteration.
    package func flush() {
        flushBegan()
        clientBudget.shedIfExhausted()
        var connections: [GatewayConnection] = []
        swap(&connections, &flushing.dirtyConnections)
        // Small output goes first, so that publishers can act on their confirms while the deliveries are written.
        if connections.count > 1 { _ = connections.partition { $0.output.bytes.count >= FlushState.bulkSize } }
        for connection in connections {
            invariant(connection.isDirty, "a connection is listed once for a flush")
            connection.isDirty = false
            connection.flush()
        }
        flushing.sliceAllowance = FlushState.sliceLimit
        bridge?.flush()
        if queues.needsFlush { queues.flush(hasLease: lease.admitsCommands()) }
        pausedPublishers.renewBudgetAndResume()
        admitBodies()
        if !connections.isEmpty { connections.removeAll(keepingCapacity: true) }
        if flushing.dirtyConnections.isEmpty { swap(&connections, &flushing.dirtyConnections) }
        messaging.flush()
    }

    func scheduleFlush(_ connection: GatewayConnection) {
        connection.isDirty = true
        flushing.dirtyConnections.append(connection)
        requestFlush()
    }
}
