import Logging
import NodeTypes
import Primitives
import QueueClient
import QuorumQueue
import Topology

/// Decides when publishers stop waiting for a node-local queue whose node (its owner) is unreachable.
/// The queue is kept much longer, in case the node is only paused. Meanwhile its messages are confirmed from a spool: a
/// copy in the cluster metadata (hinted handoff).
final class QueueOwnerMonitor {
    /// Measured from when the node is reported down. With the failure timeout and ticks, the total is under 3 seconds.
    private static let unreachableTimeout = Interval.milliseconds(2_500)

    private unowned let handle: QueueHandle
    private let owner: NodeID
    private(set) var isOwnerUnreachable = false
    /// The number of messages that were dropped while the node was unreachable.
    private var missedCount: UInt64 = 0
    /// Set from the first confirm that is needed while the node is unreachable, until the queue has answered.
    private(set) var spool: SpoolWriter?
    private let memory: ClientMemory
    /// The unanswered bytes that count as `ClientMemory.unreachableQueueBytes` instead of against the loop's budget.
    private var bufferedBytes = 0 { didSet { memory.addUnreachableQueueBytes(bufferedBytes - oldValue) } }

    init(_ handle: QueueHandle, owner: NodeID) {
        self.handle = handle
        self.owner = owner
        memory = handle.gateway.clientMemory
    }

    deinit { memory.addUnreachableQueueBytes(-bufferedBytes) }

    private var gateway: GatewayContext { handle.gateway }

    func updateReachability() -> Bool {
        if spool?.finish() == true { spool = nil }
        guard let since = gateway.messaging.unreachableSince[owner] else {
            isOwnerUnreachable = false
            if missedCount > 0 { log("a node-local queue has missed messages while its node was silent") }
            missedCount = 0
            return false
        }
        // If only this node is cut off, the queue is healthy and must not miss messages.
        let isDue =
            gateway.now - since >= QueueOwnerMonitor.unreachableTimeout && gateway.holdsLease
            && gateway.leaseStatus.state(of: owner) == .down
        let wasOwnerUnreachable = isOwnerUnreachable
        isOwnerUnreachable = isDue && !isSpoolingUnsafe
        if isOwnerUnreachable { updateBufferedBytes() }
        return isOwnerUnreachable && !wasOwnerUnreachable
    }

    /// Whether spooling is unsafe: the queue could refuse the messages, let them replace newer ones, or end sessions.
    private var isSpoolingUnsafe: Bool {
        let topology = gateway.node.topology
        guard let record = topology.queue(group: handle.group) else { return true }
        return gateway.refusesWhenFull(record) || topology.deduplication(of: record).replaces
            || topology.effectiveArguments(of: record)["consumer-disconnected-timeout"] != nil
    }

    /// The bytes that this node can still buffer for all queues on unreachable nodes.
    private var freeBufferBytes: Int {
        LargeBodies.limit(of: gateway.configuration.resourceLimits) / 2 - memory.unreachableQueueBytes
    }

    var hasRoom: Bool { !handle.client.isBlocked && freeBufferBytes > 0 }

    /// Bytes beyond `freeBufferBytes` stay in the loop's budget, which blocks the publishers whose messages must not be
    /// dropped.
    func updateBufferedBytes() {
        bufferedBytes = min(handle.client.unansweredBytes, bufferedBytes + max(0, freeBufferBytes))
        handle.updateUnansweredBytes()
    }

    /// Stops counting the buffered bytes that the queue has answered, and returns the rest.
    func bufferedBytes(among unanswered: Int) -> Int {
        bufferedBytes = min(bufferedBytes, unanswered)
        return bufferedBytes
    }

    /// Calls `confirm` with the sequence number of the session's last command that the spool has stored.
    func whenSpooled(_ session: SessionID, _ confirm: @escaping (_ through: UInt64) -> Void) {
        invariant(isOwnerUnreachable, "messages are spooled only while the queue's node is unreachable")
        if spool == nil { spool = SpoolWriter(handle) }
        spool?.whenSpooled(session, confirm)
    }

    func noteMissedMessage() {
        missedCount += 1
        if missedCount == 1 { log("a node-local queue begins to miss messages, because its node is silent") }
    }

    private func log(_ message: Logger.Message) {
        guard let record = gateway.node.topology.queue(group: handle.group) else { return }
        gateway.logger.warning(
            message,
            metadata: [
                "queue": "\(record.name)", "vhost": "\(record.vhost)", "node": "\(owner)", "missed": "\(missedCount)",
            ])
    }
}
