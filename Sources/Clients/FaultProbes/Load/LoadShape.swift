import Bench
import Primitives

/// The rate of a ``CheckedQueue``, and how far its consumers lag behind.
package struct LoadShape: Sendable {
    /// Messages per second, over all lanes.
    package let rate: Double
    /// The number of confirmed messages that stay in the queue.
    package let backlog: Int
    /// How many of those messages each consumer keeps unacknowledged.
    let prefetch: Int
    var lanes = 1
    /// How long a client waits for a confirm or a delivery before it tries the next address.
    var patience = Interval.seconds(2)

    /// The load of the demo and of `warren local load`, and the default of each lane.
    package static let light = steadyFlow(at: 200, lanes: 1)

    /// A steady flow whose consumers lag this many seconds behind.
    static func steadyFlow(at rate: Double, lanes: Int, lag: Double = 1) -> LoadShape {
        let backlog = max(2 * lanes, Int(rate * lag))
        return LoadShape(rate: rate, backlog: backlog, prefetch: min(backlog / 2 / lanes, 1_000), lanes: lanes)
    }

    /// A backlog that stays until the end. A consumer keeps the queue from expiring, and acknowledges one message a
    /// minute to avoid the consumer timeout.
    static func fixedBacklog(_ count: Int) -> LoadShape { LoadShape(rate: 1.0 / 60, backlog: count, prefetch: 1) }

    /// The default size of that backlog.
    static func backlog(bodySize: Int) -> Int { min(1_000, max(2, (4 << 20) / bodySize)) }

    /// The time between two messages of a lane.
    var interval: Interval { Interval(inSeconds: Double(lanes) / rate) }
}
