package import Primitives
import QueueClient

/// Makes a channel wait before its next message.
///
/// A publisher waits for the next flush when the loop's `PublishWorkBudget` is spent, and for answers when the loop has
/// too many unanswered bytes. In the second case it also continues once its own messages are answered. An unresponsive
/// queue therefore slows down the publishers of other queues, but never stops them.
package final class PublishPacer: PublisherPart {
    private(set) var distribution: Distribution?
    /// Set while the channel waits. It accounts for exactly one `holdReading` on the connection.
    private var continuation: (() -> Void)?
    /// The bytes sent while the event loop's memory budget was exhausted, and the sessions that they were sent to.
    private var bytesOverBudget = 0
    private var overBudgetSessions: [QueueSession] = []
    private var progressAt = Instant.zero
    /// Whether the channel waits for the end of an alarm, for a majority, or for a stalled queue.
    private var isSuspended = false
    private var hasAnnouncedClose = false

    var isReady: Bool { distribution == nil && continuation == nil }

    @inline(__always)
    var mustWait: Bool {
        distribution != nil || bytesOverBudget >= LargeBodies.minSize
            || gateway.flushing.workBudget.isSpent
    }

    /// Whether a callback of `whenReady` or `whenResumed` is pending.
    package var isWaiting: Bool { continuation != nil || isSuspended }

    /// When the publisher last began to wait or was resumed. A suspension has no time limit.
    package var lastProgress: Instant { isSuspended ? gateway.now : progressAt }

    /// Calls `done` when the channel may continue, unless it has ended by then. The connection is not read meanwhile.
    package func whenReady(_ done: @escaping () -> Void) {
        precondition(continuation == nil, "a channel waits for one thing at a time")
        if distribution != nil {
            let channel = channel
            distribute()
            guard !channel.hasEnded else { return }
            guard distribution != nil else { return done() }
        } else if !gateway.flushing.workBudget.isSpent && mayContinue() {
            return done()
        }
        continuation = done
        progressAt = gateway.now
        connection.holdReading()
        gateway.pausedPublishers.append(self)
    }

    func whenDistributed(_ done: @escaping () -> Void) {
        if distribution == nil { done() } else { whenReady(done) }
    }

    /// Records bytes that were sent to a queue while the event loop's memory budget was exhausted.
    func noteOverBudget(_ bytes: Int, at session: QueueSession) {
        bytesOverBudget += bytes
        if overBudgetSessions.last !== session { overBudgetSessions.append(session) }
    }

    /// Returns whether memory allows the publisher to continue. Resets `bytesOverBudget` if it no longer applies.
    func mayContinue() -> Bool {
        // A commit may have to write returned messages to the client.
        if distribution != nil && connection.output.isBehindOnReplies { return false }
        guard bytesOverBudget >= LargeBodies.minSize else { return true }
        if gateway.largeBodies.isFull {
            while let last = overBudgetSessions.last,
                last.mayDropMessages || !last.handle.client.hasUnansweredPublishes(last.id)
            {
                overBudgetSessions.removeLast()
            }
            guard overBudgetSessions.isEmpty else { return false }
        }
        resetBytesOverBudget()
        return true
    }

    func resume() {
        precondition(isWaiting)
        progressAt = gateway.now
        distribute()
        guard distribution == nil else { return gateway.pausedPublishers.append(self) }
        guard let done = continuation else { return }
        continuation = nil
        done()
        connection.releaseReading()
    }

    func end() {
        (distribution, isSuspended, hasAnnouncedClose, progressAt) = (nil, false, false, .zero)
        resetBytesOverBudget()
        if continuation.take() != nil { connection.releaseReading() }
    }

    func resetBytesOverBudget() { (bytesOverBudget, overBudgetSessions) = (0, []) }

    // MARK: Distributions

    func begin(_ distribution: Distribution) {
        precondition(self.distribution == nil, "one message or commit at a time")
        self.distribution = distribution
    }

    /// Continues the current distribution until it completes, the work budget is spent or memory runs short.
    private func distribute() {
        // The channel may end during a step, and the publisher's reference to it is unowned.
        withExtendedLifetime(channel) {
            while let distribution {
                if distribution.isComplete {
                    self.distribution = nil
                    publisher.transaction.release()
                    publisher.reservation.release()
                } else if gateway.flushing.workBudget.isSpent || !mayContinue() {
                    return
                } else {
                    distribution.advance(publisher)
                }
            }
        }
    }

    // MARK: Suspensions

    /// Calls `done` when the next message may be published, unless the channel has ended by then.
    ///
    /// - Parameter size: the size of the waiting message, which counts towards the connection's `HeldInput`.
    package func whenResumed(holding size: Int = 0, _ done: @escaping () -> Void) {
        invariant(!isSuspended, "a channel is suspended for one message at a time")
        isSuspended = true
        let isReady = { [self, channel] in
            !publisher.congestion.hasStalledQueue && !(channel.streams != nil && connection.isInMinority)
        }
        connection.awaitAlarm(holding: size, and: isReady) { [self, channel] in
            endSuspension()
            if !channel.hasEnded { done() }
        }
    }

    /// Calls `retry` when the node reaches a majority again, or `refused` after refusing the current message.
    ///
    /// A client that gets no confirm reconnects and resends. If a node in a minority queued the messages, the queue
    /// would get one copy per attempt. They wait in the connection instead, and are refused when the client leaves.
    func awaitMajority(holding body: Bytes, retry: @escaping () -> Void, refused: @escaping () -> Void) {
        invariant(publisher.mode == .confirming && !isSuspended, "one publish in confirm mode waits at a time")
        isSuspended = true
        connection.heldInput.wait(holding: body.count) { [self, channel] in
            channel.hasEnded || !connection.isInMinority || isLeaving
        } _: { [self, channel] in
            endSuspension()
            guard !channel.hasEnded else { return }
            guard connection.isInMinority else { return retry() }
            publisher.confirms.refuseUnsent()
            refused()
        }
        if isLeaving { connection.heldInput.recheckWaiters() }
    }

    private var isLeaving: Bool { hasAnnouncedClose || connection.output.hasLostSocket }

    /// Records that the client's close of the channel or connection is buffered after unexecuted frames.
    package func noteLeaving() {
        guard !hasAnnouncedClose else { return }
        hasAnnouncedClose = true
        connection.heldInput.recheckWaiters()
    }

    private func endSuspension() { (isSuspended, progressAt) = (false, gateway.now) }
}
