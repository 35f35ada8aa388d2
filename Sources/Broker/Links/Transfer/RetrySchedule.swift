package import Primitives

/// The backoff with which a link resends a message that its target has refused.
package struct RetrySchedule {
    /// The last wait; zero after any progress.
    private var backoff = Interval.zero
    package private(set) var due: Instant?

    package init() {}

    package var isBackingOff: Bool { backoff > .zero }

    /// Plans the next attempt, and returns the time until then.
    ///
    /// - Parameter mayDuplicate: whether other queues may have stored the refused message, and will store it again.
    package mutating func plan(mayDuplicate: Bool, at now: Instant) -> Interval {
        // The slow schedule limits the copies to 17 in the first hour, and 12 in each further one.
        backoff =
            mayDuplicate
            ? min(max(backoff * 3, .milliseconds(500)), .seconds(300))
            : min(max(backoff * 2, .milliseconds(10)), .seconds(2))
        due = now + backoff
        return backoff
    }

    package mutating func cancel() { due = nil }

    package mutating func noteProgress() { backoff = .zero }
}
