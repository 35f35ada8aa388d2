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

    package init(sender: UInt64, number: UInt64, isInherited: Bool, retrying session: UInt64?, lagging: [UInt64]) {
        (self.sender, self.number, self.isInherited) = (sender, number, isInherited)
        (retriedSession, self.lagging) = (session, lagging)
    }
}
