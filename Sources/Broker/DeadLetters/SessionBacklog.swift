import Gateway
import Primitives

/// The dead letters of one queue that full MQTT sessions have refused. As in a `DeadLetterOutbox`, a session is offered
/// a single letter after a refusal, and one more at a time for each that it takes.
struct SessionBacklog {
    private struct Session {
        /// Never empty.
        var numbers = RangeSet<UInt64>()
        var window = 1
        var backoff = SessionBacklog.firstBackoff
        var nextAttempt = Instant.zero
    }

    private static let firstBackoff = Interval.milliseconds(50)
    /// Each retry writes to two logs, so the sessions of one queue together get about this many in a second.
    private static let retryRate = 8

    private var sessions: [UInt64: Session] = [:]

    var isEmpty: Bool { sessions.isEmpty }
    var lagging: [UInt64] { sessions.keys.sorted() }

    func contains(_ number: UInt64) -> Bool { sessions.values.contains { $0.numbers.contains(number) } }
    func contains(_ number: UInt64, for session: UInt64) -> Bool {
        sessions[session]?.numbers.contains(number) ?? false
    }

    /// Records the answer to an offer of a dead letter.
    mutating func note(_ offer: BridgeOffer, of number: UInt64, now: Instant) {
        if let retried = offer.retriedSession, !offer.refusers.contains(retried) {
            sessions[retried]?.window += 1
            sessions[retried]?.backoff = SessionBacklog.firstBackoff
            sessions[retried]?.nextAttempt = now
            remove(number, for: retried)
        }
        for id in offer.refusers {
            var session = sessions.removeValue(forKey: id) ?? Session()
            // A new dead letter must not put off the retry of an older one.
            if session.numbers.isEmpty || offer.retriedSession == id {
                (session.window, session.nextAttempt) = (1, now + session.backoff)
            }
            session.numbers.insert(number)
            sessions[id] = session
        }
    }

    /// Returns the session whose retry has been due for longest, and backs off unless that retry succeeds.
    mutating func takeTurn(now: Instant) -> (session: UInt64, numbers: RangeSet<UInt64>, window: Int)? {
        guard let (id, session) = sessions.min(by: { ($0.value.nextAttempt, $0.key) < ($1.value.nextAttempt, $1.key) })
        else { return nil }
        let longestBackoff = Interval.seconds(UInt64(1 + sessions.count / SessionBacklog.retryRate))
        sessions[id]?.nextAttempt = now + session.backoff
        sessions[id]?.backoff = min(session.backoff + session.backoff, longestBackoff)
        return (id, session.numbers, session.window)
    }

    func isDue(now: Instant) -> Bool { sessions.values.contains { $0.nextAttempt <= now } }

    mutating func remove(_ number: UInt64) {
        for session in Array(sessions.keys) { remove(number, for: session) }
    }

    private mutating func remove(_ number: UInt64, for session: UInt64) {
        sessions[session]?.numbers.remove(number)
        if sessions[session]?.numbers.isEmpty == true { sessions[session] = nil }
    }
}

extension BridgeOffer {
    convenience init(_ deadLetter: UnsettledDeadLetter, of source: DeadLetterSource, retrying session: UInt64?) {
        // The number 0 stands for all sessions, of which some may also lag by themselves.
        self.init(
            sender: deadLetter.identity == nil ? 0 : source.publisherID, number: deadLetter.identity ?? 0,
            isInherited: source.isInherited(deadLetter), retrying: session,
            lagging: session ?? 0 == 0 ? source.backlog.sessions.lagging.filter { $0 != session } : [])
    }
}
