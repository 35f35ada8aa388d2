import Primitives

/// The rate of a ``CheckedLoad``, and how far its consumer lags behind.
package struct LoadShape: Sendable {
    /// Messages per second.
    package let rate: Double
    /// The number of confirmed messages that stay in the queue.
    package let backlog: Int
    /// How many of those messages the consumer keeps unacknowledged.
    let prefetch: Int
    /// The padded body size. A body is never shorter than its prefix and number.
    var bodySize = 0
    /// How long a client waits for a confirm or a delivery before it tries the next address.
    var silenceTimeout = Interval.seconds(2)
    var retryMilliseconds: Int64 = 50

    /// The load of the demo and of `warren local load`.
    package static let light = steadyFlow(at: 200)

    /// A steady flow whose consumer lags one second behind.
    static func steadyFlow(at rate: Double) -> LoadShape {
        let backlog = max(2, Int(rate))
        return LoadShape(rate: rate, backlog: backlog, prefetch: min(backlog / 2, 1_000))
    }

    /// A backlog that stays until the end. A consumer keeps the queue from expiring, and acknowledges one message a
    /// minute to avoid the consumer timeout.
    static func fixedBacklog(_ count: Int) -> LoadShape {
        LoadShape(rate: 1.0 / 60, backlog: count, prefetch: 1, retryMilliseconds: 500)
    }

    var interval: Interval { Interval(nanoseconds: UInt64(1e9 / rate)) }
    /// The confirm window. All unconfirmed messages are resent after a failure, so their total size is bounded too.
    var window: Int { min(max(1_000, Int(rate)), (16 << 20) / max(1, bodySize)) }
}
