package import Primitives
import QueueClient

/// The flow control state that can make a channel wait before its next message.
struct PublisherFlowControl {
    var distribution: Distribution?
    /// Set while the channel waits. It accounts for exactly one `holdReading` on the connection.
    fileprivate(set) var continuation: (() -> Void)?
    /// The bytes sent while the event loop's memory budget was exhausted, and the sessions that they were sent to.
    fileprivate var bytesOverBudget = 0
    fileprivate var overBudgetSessions: [QueueSession] = []
    fileprivate var lastProgress = Instant.zero
    /// Whether the channel waits for the end of an alarm, for a majority, or for a stalled queue.
    var isSuspended = false
    var expectsConfirms = true
    var isLeaving = false

    mutating func endSuspension(at now: Instant) {
        isSuspended = false
        lastProgress = now
    }

    mutating func resetBytesOverBudget() {
        bytesOverBudget = 0
        overBudgetSessions = []
    }
}

// A publisher waits for the next flush when the loop's `PublishWorkBudget` is spent, and for answers when the loop has
// too many unanswered bytes. In the second case it also continues once its own messages are answered. An unresponsive
// queue therefore slows down the publishers of other queues, but never stops them.
extension Publisher {
    /// Whether the adapter has to call `whenReady` before the channel's next frame.
    @inline(__always)
    package var mustWait: Bool {
        flowControl.distribution != nil || flowControl.bytesOverBudget >= LargeBodies.minSize
            || gateway.flushing.workBudget.isSpent
    }

    /// Whether a callback of `whenReady` or `whenResumed` is pending.
    package var isWaiting: Bool { flowControl.continuation != nil || flowControl.isSuspended }

    /// When the publisher last began to wait or was resumed. A suspension has no time limit.
    package var lastProgress: Instant { flowControl.isSuspended ? gateway.now : flowControl.lastProgress }

    /// Calls `done` when the channel may continue, unless it has ended by then. The connection is not read meanwhile.
    package func whenReady(_ done: @escaping () -> Void) {
        precondition(flowControl.continuation == nil, "a channel waits for one thing at a time")
        if flowControl.distribution != nil {
            let channel = channel
            distribute()
            guard !channel.hasEnded else { return }
            guard flowControl.distribution != nil else { return done() }
        } else if !gateway.flushing.workBudget.isSpent && mayContinue() {
            return done()
        }
        flowControl.continuation = done
        flowControl.lastProgress = gateway.now
        connection.holdReading()
        gateway.pausedPublishers.append(self)
    }

    func whenDistributed(_ done: @escaping () -> Void) {
        if flowControl.distribution == nil { done() } else { whenReady(done) }
    }

    /// Records bytes that were sent to a queue while the event loop's memory budget was exhausted.
    func noteOverBudget(_ bytes: Int, at session: QueueSession) {
        flowControl.bytesOverBudget += bytes
        if flowControl.overBudgetSessions.last !== session { flowControl.overBudgetSessions.append(session) }
    }

    /// Returns whether memory allows the publisher to continue. Resets `bytesOverBudget` if it no longer applies.
    func mayContinue() -> Bool {
        // A commit may have to write returned messages to the client.
        if flowControl.distribution != nil && connection.output.isBehindOnReplies { return false }
        guard flowControl.bytesOverBudget >= LargeBodies.minSize else { return true }
        if gateway.largeBodies.isFull {
            while let last = flowControl.overBudgetSessions.last,
                last.mayDropMessages || !last.handle.client.hasUnansweredPublishes(last.id)
            {
                flowControl.overBudgetSessions.removeLast()
            }
            guard flowControl.overBudgetSessions.isEmpty else { return false }
        }
        flowControl.resetBytesOverBudget()
        return true
    }

    func resume() {
        precondition(isWaiting)
        flowControl.lastProgress = gateway.now
        distribute()
        guard flowControl.distribution == nil else { return gateway.pausedPublishers.append(self) }
        guard let done = flowControl.continuation else { return }
        flowControl.continuation = nil
        done()
        connection.releaseReading()
    }

    func endPacing() {
        let wasWaiting = flowControl.continuation != nil
        flowControl = PublisherFlowControl()
        if wasWaiting { connection.releaseReading() }
    }
}
