import Primitives

/// Interrupts a long run of work, so that the event loop polls its sockets in between.
///
/// The loop runs all due tasks before it polls. A tick's clock is read at its start, so a pause measured from then
/// would end before the work does. The pause is therefore measured from the next tick.
struct WorkPause {
    private enum State {
        case working
        case beginning(Instant)
        case pausing(until: Instant)
    }

    private static let length = Interval.microseconds(300)
    /// Work that is spread over more than this time needs no pause.
    private static let accountingPeriod = Interval.milliseconds(200)

    private var state = State.working
    private var work = 0
    private var since = Instant.zero

    var isPaused: Bool { if case .working = state { false } else { true } }

    /// Adds work. If that starts a pause, returns when to call `timerFired`.
    mutating func charge(_ added: Int, limit: Int, now: Instant) -> Instant? {
        guard added > 0, !isPaused else { return nil }
        if now > since + WorkPause.accountingPeriod {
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

    /// Advances the pause, and returns when to call this method again, if at all.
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
