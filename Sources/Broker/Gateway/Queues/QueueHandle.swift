package import Primitives
package import QueueClient
package import QuorumQueue
import StreamLog
import Topology

/// A publisher or a connection that waits for a congested queue.
protocol QueueWaiter: AnyObject {
    func queueStalled()
    /// The queue has caught up, or is gone.
    func stopWaiting(for handle: QueueHandle)
}

/// An event loop's access to one queue: the queue client and the delegates of its sessions.
package final class QueueHandle {
    private static let stallTime = Interval.milliseconds(200)

    package let group: GroupID
    package let gateway: GatewayContext
    package var client: QueueClient
    /// Session delegates by session number, excluding sessions that are closing.
    private var delegates: [UInt64: any QueueSessionDelegate] = [:]
    /// Whether the handle is in `QueueHandles.dirtyQueues`.
    var isDirty = false
    /// Whether the handle is in `QueueHandles.deferredQueues`.
    var isFlushDeferred = false

    /// False once `workQueue` is known to be nil, so that other queues test only this flag.
    var mayBeWorkQueue = true
    var cachedWorkQueueTraits: WorkQueueTraits?
    /// This queue's contribution to `LargeBodies.unanswered`.
    private var countedBytes = 0
    var pendingTraces: [PendingTrace] = []
    /// Publishers that wait for the queue to catch up; see `Congestion`.
    var waiters: [any QueueWaiter] = []
    /// Connections that are not read until the queue catches up, even if their channels close.
    private var heldConnections: [any QueueWaiter] = []
    /// When a tick first saw publishers waiting for this queue.
    private var congestedSince: Instant?
    private(set) var isStalled = false
    /// When a tick first saw sessions without a leader.
    var leaderlessSince: Instant?
    /// Identifies the epoch and the failure for which an election was last requested.
    var lastExpedited: UInt64?
    /// Nil until a close has to wait.
    private(set) var closes: PendingCloses?
    private var countRequests: [UInt64: CountRequest] = [:]

    private struct CountRequest {
        var deadline: Instant
        var answer: (CountsAnswer) -> Void
    }

    /// Commands that are withdrawn if their callers stop waiting.
    private var awaitedCommands: [AwaitedCommand] = []

    private struct AwaitedCommand {
        let session: SessionID
        let sequence: UInt64
        let isAwaited: () -> Bool
        let onWithdrawn: () -> Void
    }

    /// Set for a node-local queue, which ends with its node.
    private(set) var ownerMonitor: QueueOwnerMonitor?
    var isTransient: Bool { ownerMonitor != nil }
    /// Whether the queue goes with its subscriber, so that its deletion is an everyday event for publishers.
    private(set) var isTemporary = false
    /// The first offset, if the queue is a stream.
    private let initialOffset: UInt64?

    init(group: GroupID, gateway: GatewayContext, generation: UInt32) {
        self.group = group
        self.gateway = gateway
        let record = gateway.node.topology.queue(group: group)
        initialOffset = record?.type == .stream ? record?.initialOffset : nil
        client = QueueClient(
            group: group, gateway: gateway.id, incarnation: gateway.node.incarnation, generation: generation)
        if case .transient(let node, _, _)? = record?.placement { ownerMonitor = QueueOwnerMonitor(self, owner: node) }
        isTemporary = isTransient || record?.autoDelete == true
    }

    // MARK: Sessions

    package func open<Delegate: QueueSessionDelegate>(_ make: (SessionID) -> Delegate) -> Delegate {
        invariant(
            client.isGone || gateway.queues.byGroup[group] === self,
            "no session is opened on a dropped handle, which would get no events")
        let session = client.openSession(number: gateway.nextNumber())
        // The leader's metadata may lack the stream's record, in which case it would treat the stream as a queue.
        if let initialOffset { client.perform(session, .create(initialOffset: initialOffset)) }
        let delegate = make(session)
        delegates[session.number] = delegate
        markDirty()
        return delegate
    }

    /// Closes a session after its pending commands. Its delegate receives no further events.
    package func close(_ session: SessionID) {
        guard removeDelegate(of: session) else { return }
        client.closeSession(session)
        markDirty()
    }

    /// Like `close`, for a client that has disconnected; see `QueueClient.leaveSession`.
    func leave(_ session: SessionID) {
        guard removeDelegate(of: session) else { return }
        client.leaveSession(session)
        markDirty()
    }

    /// Calls `done` when the sessions closed so far have reached the goal, or after `PendingCloses.timeout`.
    func whenClosed(_ goal: PendingCloses.Goal, _ done: @escaping () -> Void) {
        if closes == nil { closes = PendingCloses(self) }
        closes?.wait(until: goal, done)
    }

    /// Returns whether to close the session now. The `SpoolWriter` may close it later instead.
    private func removeDelegate(of session: SessionID) -> Bool {
        delegates.removeValue(forKey: session.number) != nil && ownerMonitor?.spool?.defersClose(of: session) != true
    }

    func isOpen(_ session: SessionID) -> Bool { delegates[session.number] != nil }

    @inline(__always)
    package func markDirty() {
        if !isDirty { gateway.queues.scheduleFlush(self) }
    }

    func updateUnansweredBytes() {
        var bytes = client.unansweredBytes
        if let ownerMonitor { bytes -= ownerMonitor.bufferedBytes(among: bytes) }
        guard bytes != countedBytes else { return }
        gateway.largeBodies.unanswered += bytes - countedBytes
        countedBytes = bytes
    }

    func forgetWaiter(_ publisher: any QueueWaiter) {
        waiters.removeAll { $0 === publisher }
        if waiters.isEmpty {
            congestedSince = nil
            isStalled = false
        }
    }

    /// Whether there are more unanswered commands than the messages in flight at the start of a stall can explain.
    var isOverfull: Bool {
        client.unansweredBytes >= 3 * QueueClient.byteLimit || client.unansweredCommands >= 3 * QueueClient.commandLimit
    }

    /// Returns false if the connection was the last one to be held.
    func hold(_ connection: any QueueWaiter) -> Bool {
        guard heldConnections.last !== connection else { return false }
        heldConnections.append(connection)
        return true
    }

    /// Marks the queue as stalled after `stallTime` of congestion, so that the waiters' connections are read again.
    func checkWaiters(now: Instant) {
        invariant(!isStalled || !waiters.isEmpty, "a stall ends with its last waiting publisher")
        guard !waiters.isEmpty, !isStalled else { return }
        guard let since = congestedSince else {
            congestedSince = now
            return
        }
        isStalled = now - since >= QueueHandle.stallTime
        for publisher in waiters where isStalled { publisher.queueStalled() }
    }

    /// Unblocks publishers if the queue has caught up or is gone. Call it when commands may have been answered.
    func unblockPublishers() {
        guard !waiters.isEmpty || !heldConnections.isEmpty, client.canUnblock || client.isGone else { return }
        releasePublishers()
    }

    private func releasePublishers() {
        while let connection = heldConnections.popLast() { connection.stopWaiting(for: self) }
        let unblocked = waiters
        waiters = []
        congestedSince = nil
        isStalled = false
        for publisher in unblocked { publisher.stopWaiting(for: self) }
    }

    func checkOwnerReachability() {
        guard ownerMonitor?.updateReachability() == true else { return }
        for (_, delegate) in delegates.sorted(by: { $0.key < $1.key }) { delegate.ownerBecameUnreachable() }
        releasePublishers()
    }

    // MARK: Withdrawing commands

    /// Withdraws a command if its caller stops waiting. Otherwise a purge that a broken peer link has delayed could
    /// arrive hours later and remove newer messages.
    func withdrawIfUnawaited(
        _ sequence: UInt64, of session: SessionID, while isAwaited: @escaping () -> Bool,
        onWithdrawn: @escaping () -> Void = {}
    ) {
        awaitedCommands.append(
            AwaitedCommand(session: session, sequence: sequence, isAwaited: isAwaited, onWithdrawn: onWithdrawn))
    }

    /// Withdraws the commands whose callers no longer wait. Must be called before commands are sent.
    func withdrawUnawaited() {
        guard !awaitedCommands.isEmpty else { return }
        let open = awaitedCommands.filter { !client.isAnswered($0.sequence, of: $0.session) }
        awaitedCommands = open.filter { $0.isAwaited() }
        for command in open where !command.isAwaited() {
            client.withdraw(command.sequence, of: command.session)
            command.onWithdrawn()
        }
    }

    // MARK: Counts

    func requestCounts(deadline: Instant, isDemand: Bool = false, _ answer: @escaping (CountsAnswer) -> Void) {
        guard !client.isGone else { return answer(.queueGone) }
        let request = gateway.nextNumber()
        countRequests[request] = CountRequest(deadline: deadline, answer: answer)
        client.status(requestID: request, isDemand: isDemand)
        markDirty()
    }

    var hasCountRequests: Bool { !countRequests.isEmpty }

    func expireCounts(now: Instant) {
        for (request, waiting) in countRequests.sorted(by: { $0.key < $1.key }) where waiting.deadline <= now {
            countRequests[request] = nil
            client.cancelStatus(requestID: request)
            waiting.answer(.timeout)
        }
    }

    // MARK: Events

    func handle(_ event: QueueClientEvent) {
        switch event {
        case .applied(let id, let through): delegates[id.number]?.applied(through: through)
        case .outcome(let id, let sequence, let outcome):
            if case .rejected = outcome { ownerMonitor?.spool?.rejected(sequence, of: id) }
            delegates[id.number]?.outcome(outcome, of: sequence)
        case .delivered(let id, let consumer, let firstNumber, let deliveryRecord, let bodies):
            delegates[id.number]?.delivered(consumer: consumer, firstNumber: firstNumber, deliveryRecord, bodies)
        case .positions(let id, let consumer, let offset):
            delegates[id.number]?.setPositionOffset(consumer, offset: offset)
        case .creditStatus(let id, let consumer, let through, let isActive):
            delegates[id.number]?.creditStatus(of: consumer, skippedThrough: through, isActive: isActive)
        case .sessionLost(let id, let loss):
            ownerMonitor?.spool?.sessionLost(id)
            delegates.removeValue(forKey: id.number)?.ended(.lost(loss))
        case .consumerGone(let id, let consumer): delegates[id.number]?.consumerGone(consumer)
        case .recalled(let id, let numbers): delegates[id.number]?.recalled(numbers)
        case .reclaimed(let id, let consumer, let through):
            delegates[id.number]?.reclaimed(from: consumer, through: through)
        case .status(let request, let ready, let unacknowledged, let consumers):
            countRequests.removeValue(forKey: request)?.answer(
                .counts(QueueCounts(ready: ready, unacknowledged: unacknowledged, consumers: consumers)))
        case .queueGone: handleQueueGone()
        }
    }

    private func handleQueueGone() {
        invariant(client.isGone, "commands from the callbacks below fail at once instead of waiting")
        let ended = delegates.sorted { $0.key < $1.key }
        delegates.removeAll()
        for (_, delegate) in ended { delegate.ended(.queueGone) }
        let pendingRequests = countRequests.sorted { $0.key < $1.key }
        countRequests.removeAll()
        for (_, waiting) in pendingRequests { waiting.answer(.queueGone) }
        gateway.queues.forget(self)
    }
}
