/// Accompanies a dead letter to the `TopicBridge`, so that a retry reaches only an MQTT session that had no room.
///
/// The bridge chooses the numbers that identify sessions. One may stand for a shared subscription or several sessions.
package final class BridgeOffer {
    /// The source queue and the dead letter's number there; both 0 if it has none.
    package let sender: UInt64
    package let number: UInt64
    /// Whether an earlier forwarder may have offered the dead letter.
    package let isInherited: Bool
    /// The only session that gets the message; nil at the first attempt.
    package let retriedSession: UInt64?
    /// The sessions for which earlier dead letters are waiting. They refuse this one, which keeps the order.
    package let lagging: [UInt64]
    /// The sessions that had no room. The bridge sets this and `isTaken` before it answers.
    package var refusers: [UInt64] = []
    /// Whether other subscribers have the message although there are `refusers`.
    package var isTaken = false

    init(_ deadLetter: UnsettledDeadLetter, of source: DeadLetterSource, retrying session: UInt64?) {
        sender = deadLetter.identity == nil ? 0 : source.publisherID
        number = deadLetter.identity ?? 0
        isInherited = source.isInherited(deadLetter)
        retriedSession = session
        // The number 0 stands for all sessions, of which some may also lag by themselves.
        lagging = session ?? 0 == 0 ? source.backlog.sessions.lagging.filter { $0 != session } : []
    }
}
