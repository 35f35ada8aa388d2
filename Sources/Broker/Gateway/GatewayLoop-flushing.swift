import Primitives
import QueueClient
import Topology

/// Work that waits for the end of the tick, or for a peer link to drain.
struct FlushState {
    fileprivate static let sliceLimit = 16 << 20
    /// Output of at least this size is flushed last, because writing it takes several times as long as a confirm.
    fileprivate static let bulkSize = 32 << 10

    fileprivate var dirtyConnections: [GatewayConnection] = []
    fileprivate var dirtyQueues: [QueueHandle] = []
    /// Queues whose commands wait until the peer link to the leader has drained, or the lease is renewed.
    fileprivate var deferredQueues: [QueueHandle] = []
    /// Connections that sent direct replies to another node and are not read until a peer link has drained.
    var waitingForPeerLink: [GatewayConnection] = []
    let spools = SpoolRounds()
    /// The work that publishers may still cause before the next flush.
    var workBudget = PublishWorkBudget()
    /// The bytes of large bodies that may still be copied to sockets before the next flush ends.
    var sliceAllowance = FlushState.sliceLimit
    /// When cached routes will be dropped, because answers of a login backend expire.
    var routeRefreshes: Set<Instant> = []
    fileprivate var hasAskedForFlush = false
    var spareRouteBuffer: RouteBuffer?
    fileprivate var spareMessages: [(NodeID, ClientMessage)] = []

    fileprivate mutating func deferFlush(_ handle: QueueHandle) {
        guard !handle.isFlushDeferred else { return }
        handle.isFlushDeferred = true
        deferredQueues.append(handle)
    }
}

extension GatewayLoop {
    func peerLinkDrained() {
        var deferredHandles: [QueueHandle] = []
        swap(&deferredHandles, &flushing.deferredQueues)
        for handle in deferredHandles {
            handle.isFlushDeferred = false
            handle.markDirty()
        }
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
        flushing.hasAskedForFlush = false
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
        var handles: [QueueHandle] = []
        swap(&handles, &flushing.dirtyQueues)
        var messages: [(NodeID, ClientMessage)] = []
        swap(&messages, &flushing.spareMessages)
        let hasLease = handles.isEmpty || lease.admitsCommands()
        for handle in handles {
            invariant(handle.isDirty, "a queue is listed once for a flush")
            handle.isDirty = false
            queues.expediteElectionIfNeeded(of: handle)
            if hasLease || handle.isTransient { flush(handle, &messages) } else { flushing.deferFlush(handle) }
            handle.updateUnansweredBytes()
            // The queue client has dropped the commands that a new leader reports as applied, so publishers may resume.
            handle.unblockPublishers()
            handle.closes?.completeFinishedCloses()
        }
        pausedPublishers.renewBudgetAndResume()
        admitBodies()
        swap(&messages, &flushing.spareMessages)
        if !connections.isEmpty { connections.removeAll(keepingCapacity: true) }
        if flushing.dirtyConnections.isEmpty { swap(&connections, &flushing.dirtyConnections) }
        if !handles.isEmpty { handles.removeAll(keepingCapacity: true) }
        if flushing.dirtyQueues.isEmpty { swap(&handles, &flushing.dirtyQueues) }
        messaging.flush()
    }

    /// Sends a queue client's pending commands, up to the capacity of the peer link to the leader. The limit matters
    /// after an outage, when many queue clients resend all their commands at once.
    private func flush(_ handle: QueueHandle, _ messages: inout [(NodeID, ClientMessage)]) {
        guard let leader = handle.client.leader else { return }
        handle.withdrawUnawaited()
        let budget = node.commandBudget(to: leader)
        handle.client.flush(budget: budget ?? 0, into: &messages)
        for (node, message) in messages { self.node.send(message, group: handle.group, to: node) }
        messages.removeAll(keepingCapacity: true)
        if !handle.pendingTraces.isEmpty { handle.reportTraces() }
        guard handle.client.needsFlush else { return }
        if budget != nil { handle.markDirty() } else { flushing.deferFlush(handle) }
    }

    func scheduleFlush(_ connection: GatewayConnection) {
        connection.isDirty = true
        flushing.dirtyConnections.append(connection)
        requestFlush()
    }

    func scheduleFlush(_ handle: QueueHandle) {
        handle.isDirty = true
        flushing.dirtyQueues.append(handle)
        requestFlush()
    }

    package func requestFlush() {
        guard !flushing.hasAskedForFlush else { return }
        flushing.hasAskedForFlush = true
        node.setNeedsFlush()
    }
}
