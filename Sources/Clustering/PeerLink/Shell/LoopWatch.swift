import NIOCore
import Primitives
import Synchronization

/// Detects a stalled event loop by periodically submitting a probe task and measuring how long it waits.
///
/// An idle loop is woken once per period.
struct LoopWatch {
    private static let period = Interval.milliseconds(200)

    /// The number of the last probe task that ran, written by the event loop.
    private final class Answer: Sendable {
        let number = Atomic<UInt64>(0)
    }

    private let eventLoop: any EventLoop
    private let answer = Answer()
    private var asked: UInt64 = 0
    private var askedAt = Instant.zero

    init(_ eventLoop: any EventLoop) { self.eventLoop = eventLoop }

    /// Returns how long the current probe has been waiting, or zero if none is. Submits the next probe when it is due.
    mutating func age(now: Instant) -> Interval {
        let answered = answer.number.load(ordering: .relaxed)
        if answered != asked { return now - askedAt }
        if now - askedAt >= LoopWatch.period {
            asked += 1
            askedAt = now
            let answer = answer
            let number = asked
            eventLoop.execute { answer.number.store(number, ordering: .relaxed) }
        }
        return .zero
    }
}
