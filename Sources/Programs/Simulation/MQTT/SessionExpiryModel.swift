import MQTTStore
import Primitives

/// Checks that a sleeping client's session ends with the first entry whose time is past its expiry interval.
///
/// The model uses the timestamps of committed entries, so it also holds when the clocks jump.
struct SessionExpiryModel {
    let clientID: String
    private(set) var expiries = 0
    /// The MQTT store's number for the current session.
    private(set) var session: UInt64?
    /// The session's expiry time in milliseconds; nil while the client is connected.
    private var deadline: UInt64?
    private var time = WallTime.zero

    init(_ clientID: String) { self.clientID = clientID }

    /// Follows an entry that `machine` has just applied, and describes the rule that it broke, if any.
    mutating func follow(_ entry: Entry, _ machine: MQTTStoreMachine) -> String? {
        time = max(time, entry.header.timestamp)
        let number = machine.queues.sessions.clients[Bytes(clientID)]
        if session != nil {
            let isDue = deadline.map { $0 <= time.milliseconds } ?? false
            if isDue && number == session { return "the session outlives its expiry interval" }
            if !isDue && number != session { return "the session ends before its expiry interval" }
            if isDue { expiries += 1 }
        }
        session = number
        guard let storedSession = number.flatMap({ machine.queues.sessions[$0] }), storedSession.connection == nil
        else {
            deadline = nil
            return nil
        }
        // One entry can both connect and disconnect the client, which restarts the interval.
        if deadline == nil || storedSession.since == time {
            deadline = time.milliseconds + 1_000 * UInt64(SleepingDevice.expirySeconds)
        }
        return nil
    }
}
