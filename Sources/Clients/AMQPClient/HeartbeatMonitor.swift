/// Tracks the heartbeats of one connection in ticks of half a second, so that no message needs a clock read.
package struct HeartbeatMonitor: Hashable, Sendable {
    /// The action to take after a tick.
    package enum Verdict: Hashable, Sendable {
        case fine
        case send
        /// The peer has missed its heartbeats.
        case expired
    }

    package static let tickMilliseconds: Int64 = 500

    private let interval: Int
    private var ticksWithoutSending = 0
    private var ticksWithoutReceiving = 0
    /// Whether anything was written since the last tick.
    package var sent = false
    /// Whether anything arrived since the last tick.
    package var received = false

    /// - Parameter heartbeatSeconds: the negotiated interval; 0 for no heartbeats.
    package init(heartbeatSeconds: UInt16) { interval = Int(heartbeatSeconds) }

    /// Call every half second. Sends after half an interval without output, and expires after two without input.
    package mutating func tick() -> Verdict {
        guard interval > 0 else { return .fine }
        ticksWithoutSending = sent ? 0 : ticksWithoutSending + 1
        ticksWithoutReceiving = received ? 0 : ticksWithoutReceiving + 1
        sent = false
        received = false
        if ticksWithoutReceiving >= 4 * interval { return .expired }
        if ticksWithoutSending >= interval {
            ticksWithoutSending = 0
            return .send
        }
        return .fine
    }
}
