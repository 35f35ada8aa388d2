import Primitives
import QueueClient
import Topology

/// Delays the replies to channel and connection closes until their sessions' commands have taken effect in one queue.
/// After the reply, the client may use the queue on another connection, and must not overtake its own commands.
final class PendingCloses {
    /// The longest wait for a close. If the queue has no leader, it is measured from the loss of the leader.
    static let timeout = Interval.seconds(1)

    enum Goal {
        /// The commands precede everything that this node's other event loops send later. This needs no disk sync.
        case sent
        /// The commands are committed, so clients of all nodes see their effect.
        case committed
        /// Like `committed`, and the queue is deleted if it has lost its last consumer.
        case deletedIfUnused
    }

    private struct Close {
        let goal: Goal
        /// The batch with the session's last command.
        let batch: UInt64
        let deadline: Instant
        let done: () -> Void
    }

    private unowned let handle: QueueHandle
    /// Both rings are in batch order.
    private var awaitingSend = Ring<Close>()
    private var awaitingCommit = Ring<Close>()
    /// The last batch for which `whenSent` was called, and the last batch that the node has sent.
    private var watchedThrough: UInt64 = 0
    private var sentThrough: UInt64 = 0

    init(_ handle: QueueHandle) { self.handle = handle }

    private var gateway: GatewayContext { handle.gateway }

    /// Calls `done` when the queue client's commands so far have reached the goal, or after the timeout.
    func wait(until goal: Goal, _ done: @escaping () -> Void) {
        let deadline = (handle.leaderlessSince ?? gateway.now) + PendingCloses.timeout
        guard gateway.now < deadline, gateway.queues.hasLiveMajority(handle.group) else { return done() }
        let close = Close(goal: goal, batch: handle.client.lastBatch, deadline: deadline, done: done)
        if goal == .sent { awaitingSend.append(close) } else { awaitingCommit.append(close) }
        handle.markDirty()
    }

    /// Call it after each flush of the queue client.
    func completeFinishedCloses() {
        if let last = awaitingSend.last, last.batch > watchedThrough, handle.client.isAttached,
            let leader = handle.client.leader, handle.client.isSent(batch: last.batch)
        {
            watchedThrough = last.batch
            gateway.node.whenSent(to: leader) { [self, handle, batch = last.batch] in
                sentThrough = max(sentThrough, batch)
                withExtendedLifetime(handle) { finishSent() }
            }
        }
        finishSent()
        while let first = awaitingCommit.first, isFinished(first) {
            awaitingCommit.popFirst()
            guard first.goal == .deletedIfUnused, gateway.now < first.deadline,
                let queue = gateway.queues.existing(handle.group)
            else {
                first.done()
                continue
            }
            // A queue that is about to be deleted answers a count request only with `queueGone`.
            queue.requestCounts(deadline: first.deadline) { _ in first.done() }
        }
    }

    private func finishSent() {
        while let first = awaitingSend.first, first.batch <= sentThrough || isFinished(first) {
            awaitingSend.popFirst()
            first.done()
        }
    }

    private func isFinished(_ close: Close) -> Bool {
        handle.client.isGone || handle.client.isAnswered(batch: close.batch) || gateway.now >= close.deadline
    }
}
