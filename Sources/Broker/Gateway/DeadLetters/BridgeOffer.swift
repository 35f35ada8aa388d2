/// Accompanies a dead letter to the `TopicBridge`, so that a retry reaches only an MQTT session that had no room.
///
/// The bridge chooses the numbers that identify sessions. One may stand for a shared subscription or several sessions.
package final class BridgeOffer {
    /// The only session that gets the message; nil at the first attempt.
    package let retriedSession: UInt64?
    /// The sessions for which earlier dead letters are waiting. They refuse this one, which keeps the order.
    package let lagging: [UInt64]
    /// The sessions that had no room. The bridge sets this and `isTaken` before it answers.
    package var refusers: [UInt64] = []
    /// Whether other subscribers have the message although there are `refusers`.
    package var isTaken = false

    init(retrying session: UInt64?, lagging: [UInt64]) {
        retriedSession = session
        self.lagging = lagging
    }
}
