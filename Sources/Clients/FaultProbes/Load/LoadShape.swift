import Primitives

/// How much a ``CheckedLoad`` sends, and how far its consumer stays behind.
package struct LoadShape: Sendable {
    /// Messages per second.
    package let rate: Double
    /// The number of confirmed messages that stay in the queue.
    package let backlog: Int
    /// How many of them the consumer holds.
    let prefetch: Int
    /// A body has at least its own name.
    var bodySize = 0
    /// How long a client waits for a confirm or a delivery before it tries the next address.
    var patience = Interval.seconds(2)
    var retryMilliseconds: Int64 = 50

    /// The load of the demo and of `warren local load`.
    package static let light = flowing(at: 200)

    /// The consumer stays a second behind.
    static func flowing(at rate: Double) -> LoadShape {
        let backlog = max(2, Int(rate))
        return LoadShape(rate: rate, backlog: backlog, prefetch: min(backlog / 2, 1_000))
    }

    /// The messages stay until the end. A consumer keeps the queue from expiring, and takes one message a minute so
    /// that no consumer timeout ends it.
    static func standing(_ count: Int) -> LoadShape {
        LoadShape(rate: 1.0 / 60, backlog: count, prefetch: 1, retryMilliseconds: 500)
    }

    var interval: Interval { Interval(nanoseconds: UInt64(1e9 / rate)) }
    /// The most unconfirmed messages. They are all sent again after a failure, so their bytes are bounded too.
    var window: Int { min(max(1_000, Int(rate)), (16 << 20) / max(1, bodySize)) }
}
