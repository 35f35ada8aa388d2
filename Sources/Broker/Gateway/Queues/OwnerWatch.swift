import Logging
import Primitives
import QueueClient
import QuorumQueue
import Topology

/// Decides when publishers stop waiting for a node-local queue whose node is silent. The queue is kept for much longer,
/// in case the node is only paused.
final class OwnerWatch {
    /// Counted from the suspicion. With the failure timeout and the ticks, that is less than three seconds.
    private static let silenceLimit = Interval.milliseconds(2_500)

    private unowned let handle: QueueHandle
    private let owner: NodeID
    private(set) var isSilent = false
    /// The messages that were not kept for the queue during the silence.
    var missedCount: UInt64 = 0
    private let all: SilentQueues
    /// This queue's part of `SilentQueues.keptBytes`.
    private var keptBytes = 0 { didSet { all.keptBytes += keptBytes - oldValue } }

    init(_ handle: QueueHandle, owner: NodeID) {
        self.handle = handle
        self.owner = owner
        all = handle.broker.lease.silentQueues
    }

    deinit { all.keptBytes -= keptBytes }

    private var broker: GatewayLoop { handle.broker }

    /// Follows the silence and the return of the node, and returns whether publishers have just stopped waiting.
    func review() -> Bool {
        guard let since = broker.messaging.silentSince[owner] else {
            (isSilent, keptBytes) = (false, 0)
            logMissedMessages()
            return false
        }
        // If only this node is cut off, the queue lives on while the messages that are kept for it can expire.
        let isDue =
            broker.now - since >= OwnerWatch.silenceLimit && broker.lease.isHeld
            && broker.lease.status.unreachedNodes.contains(owner)
        let wasSilent = isSilent
        isSilent = isDue && !mustAnswerItself
        if isSilent { countKeptBytes() }
        return isSilent && !wasSilent
    }

    /// Whether the queue could refuse the kept messages, or close their session early.
    private var mustAnswerItself: Bool {
        let topology = broker.node.topology
        // Up to release 0.3.0, which has no epochs, a queue closes the sessions of every silent node.
        guard topology.isEnabled(.epochs), let record = topology.queue(group: handle.group) else { return true }
        let arguments = topology.effectiveArguments(of: record)
        return arguments["overflow"] ?? .string("drop-head") != .string("drop-head")
            || arguments[WorkQueueKey.groupMaxLength.rawValue] != nil
            || arguments["consumer-disconnected-timeout"] != nil
    }

    /// Whether another message can be kept. Half of the loop's budget stays free for the publishers of other queues.
    var hasRoom: Bool { !handle.client.isBlocked && all.keptBytes <= broker.largeBodies.limit / 2 }

    func countKeptBytes() { keptBytes = handle.client.unansweredBytes }

    /// Calls `confirm` with the last command that a session has sent so far, unless the silence ends first. The
    /// metadata is checked before, because another queue may have taken this one's name.
    func whenKept(in session: SessionID, _ confirm: @escaping (_ through: UInt64) -> Void) {
        guard let sequence = handle.client.lastUnanswered(session) else { return }
        all.checkMetadata(on: broker) { [handle] isCurrent in
            // The next review begins again.
            if !isCurrent { self.isSilent = false }
            guard self.isSilent, handle.broker.node.topology.queue(group: handle.group) != nil else { return }
            confirm(sequence)
        }
    }

    private func logMissedMessages() {
        guard missedCount > 0, let record = broker.node.topology.queue(group: handle.group) else { return }
        broker.logger.warning(
            "a node-local queue has missed messages while its node was silent",
            metadata: [
                "queue": "\(record.name)", "vhost": "\(record.vhost)", "node": "\(owner)", "missed": "\(missedCount)",
            ])
        missedCount = 0
    }
}

/// What the node-local queues on silent nodes share within an event loop.
final class SilentQueues {
    fileprivate var keptBytes = 0
    private var waiting: [(Bool) -> Void] = []
    private var isRunning = false

    /// Calls `answer` with the result of a check that starts no earlier than now. One runs at a time.
    fileprivate func checkMetadata(on broker: GatewayLoop, _ answer: @escaping (_ isCurrent: Bool) -> Void) {
        waiting.append(answer)
        if !isRunning { start(on: broker) }
    }

    private func start(on broker: GatewayLoop) {
        let answers = waiting
        (waiting, isRunning) = ([], true)
        broker.confirmMetadata { [self] isCurrent in
            for answer in answers { answer(isCurrent) }
            if waiting.isEmpty { isRunning = false } else { start(on: broker) }
        }
    }
}
