package import Primitives

/// Detects a data connection that delivers nothing although its peer is healthy, as when a firewall drops its state.
///
/// Both ends send a ping and call `tick` once per `interval`. Silence is counted in ticks, so a stall of the local
/// event loop does not count against the connection.
package struct ConnectionWatchdog: Sendable {
    package static let interval = Interval.milliseconds(500)
    /// Four ticks are two seconds of silence, which gives TCP time for three consecutive retransmissions.
    private static let silentTickLimit = 4

    private var lastReceived: UInt64 = 0
    private var silentTicks = 0

    package init() {}

    /// Returns whether the connection has to be reset.
    ///
    /// - Parameters:
    ///   - received: a counter that grows whenever something arrives.
    ///   - isPeerResponsive: see `NodeLiveness.isResponsive`. Resetting the link of a busy peer would add to its work.
    package mutating func tick(received: UInt64, isPeerResponsive: Bool) -> Bool {
        if received != lastReceived {
            lastReceived = received
            silentTicks = 0
        } else if isPeerResponsive {
            silentTicks += 1
        }
        return silentTicks >= Self.silentTickLimit
    }
}
