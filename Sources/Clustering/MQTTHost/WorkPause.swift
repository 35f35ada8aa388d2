import Primitives

/// Interrupts a long run of work, so that the event loop polls its sockets in between.
///
/// The loop runs all tasks that are due before it polls. The time of a tick is that of its start, so a pause that was
/// measured from it would be over before the work is. The pause is therefore measured from the next tick.
struct WorkPause {
    private enum State {
        case working
        case beginning(Instant)
        case pausing(until: Instant)
    }

    private static let length = Interval.microseconds(300)
    /// Work that is spread over more than this time needs no pause.
    private static let horizon = Interval.milliseconds(200)

    private var state = State.working
    private var work = 0
    private var since = Instant.zero

    var isPaused: Bool { if case .working = state { false } else { true } }

    /// Returns the time for a timer if a pause begins.
    mutating func charge(_ added: Int, limit: Int, now: Instant) -> Instant? {
        guard added > 0, !isPaused else { return nil }
        if now > since + WorkPause.horizon {
            work = 0
            since = now
        }
        work += added
        guard work >= limit else { return nil }
        let nextTick = now + .microseconds(1)
        state = .beginning(nextTick)
        work = 0
        return nextTick
    }

    /// Returns the time for another timer, if it needs one.
    mutating func timerFired(now: Instant) -> Instant? {
        switch state {
        case .beginning(let start) where start <= now:
            state = .pausing(until: now + WorkPause.length)
            return now + WorkPause.length
        case .pausing(let end) where end <= now: state = .working
        default: break
        }
        return nil
    }
}
