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

// A publisher waits for the next turn when the loop's `TurnBudget` is spent, and for answers when the loop has too many
// unanswered bytes. In the second case it also continues once its own messages are answered. An unresponsive queue
// therefore slows down the publishers of other queues, but never stops them.
extension Publisher {
    /// Whether the adapter has to call `whenReady` before the channel's next frame.
    @inline(__always)
    package var mustWait: Bool {
        pace.distribution != nil || pace.bytesOverBudget >= LargeBodies.minSize || gateway.flushing.turn.isSpent
    }

    /// Whether a callback of `whenReady` or `whenResumed` is pending.
    package var isWaiting: Bool { pace.continuation != nil || pace.isSuspended }

    /// When the publisher last began to wait or was resumed. A suspension has no time limit.
    package var lastProgress: Instant { pace.isSuspended ? gateway.now : pace.lastProgress }

    /// Calls `done` when the channel may continue, unless it has ended by then. The connection is not read meanwhile.
    package func whenReady(_ done: @escaping () -> Void) {
        precondition(pace.continuation == nil, "a channel waits for one thing at a time")
        if pace.distribution != nil {
            let channel = channel
            distribute()
            guard !channel.hasEnded else { return }
            guard pace.distribution != nil else { return done() }
        } else if !gateway.flushing.turn.isSpent && mayContinue() {
            return done()
        }
        pace.continuation = done
        pace.lastProgress = gateway.now
        connection.holdReading()
        gateway.pausedPublishers.append(self)
    }

    /// Calls `done` when the last message has been sent to all of its targets.
    func whenDistributed(_ done: @escaping () -> Void) {
        if pace.distribution == nil { done() } else { whenReady(done) }
    }

    /// Records bytes that were sent to a queue while the event loop's memory budget was exhausted.
    func noteOverBudget(_ bytes: Int, at session: QueueSession) {
        pace.bytesOverBudget += bytes
        if pace.overBudgetSessions.last !== session { pace.overBudgetSessions.append(session) }
    }

    /// Returns whether memory allows the publisher to continue. Resets `bytesOverBudget` if it no longer applies.
    func mayContinue() -> Bool {
        // A commit may have to write returned messages to the client.
        if pace.distribution != nil && connection.output.isBehindOnReplies { return false }
        guard pace.bytesOverBudget >= LargeBodies.minSize else { return true }
        if gateway.largeBodies.isFull {
            while let last = pace.overBudgetSessions.last,
                last.mayDropMessages || !last.handle.client.hasUnansweredPublishes(last.id)
            {
                pace.overBudgetSessions.removeLast()
            }
            guard pace.overBudgetSessions.isEmpty else { return false }
        }
        pace.resetBytesOverBudget()
        return true
    }

    func resume() {
        precondition(isWaiting)
        pace.lastProgress = gateway.now
        distribute()
        guard pace.distribution == nil else { return gateway.pausedPublishers.append(self) }
        guard let done = pace.continuation else { return }
        pace.continuation = nil
        done()
        connection.releaseReading()
    }

    func endPacing() {
        let wasWaiting = pace.continuation != nil
        pace = PublisherFlowControl()
        if wasWaiting { connection.releaseReading() }
    }
}
