package import Bench
package import Primitives

/// The confirms of a storm over time. Its size is bounded: when the buckets run out, neighbours are merged.
package struct StormTimeline: Sendable {
    private static let limit = 512

    private let start: Instant
    private var width = Interval.milliseconds(100)
    private var buckets: [(count: UInt64, slowest: Interval)] = []
    private var latencies = Latencies()
    /// From a send to its first delivery, in the queues whose consumers keep up.
    private(set) var longestDeliveryWait = Interval.zero

    package init(start: Instant) { self.start = start }

    /// Records a confirm that arrived `latency` after its send.
    package mutating func record(_ latency: Interval, at now: Instant) {
        latencies.record(latency)
        while (now - start).nanoseconds / width.nanoseconds >= UInt64(Self.limit) { coarsen() }
        let index = Int((now - start).nanoseconds / width.nanoseconds)
        while buckets.count <= index { buckets.append((0, .zero)) }
        buckets[index] = (buckets[index].count + 1, max(buckets[index].slowest, latency))
    }

    mutating func recordDelivery(after wait: Interval) { longestDeliveryWait = max(longestDeliveryWait, wait) }

    private mutating func coarsen() {
        if buckets.count % 2 == 1 { buckets.append((0, .zero)) }
        buckets = stride(from: 0, to: buckets.count, by: 2).map {
            (buckets[$0].count + buckets[$0 + 1].count, max(buckets[$0].slowest, buckets[$0 + 1].slowest))
        }
        width = width * 2
    }

    /// Confirms per second, by seconds since the start.
    package var rates: [(x: Double, y: Double)] {
        buckets.enumerated().map { (time(of: $0.offset), Double($0.element.count) / width.inSeconds) }
    }

    /// The slowest confirm of each bucket in milliseconds, by seconds since the start.
    package var slowest: [(x: Double, y: Double)] {
        buckets.enumerated().map { (time(of: $0.offset), $0.element.slowest.inMilliseconds) }
    }

    package var summary: LatencySummary { latencies.summary }

    private func time(of bucket: Int) -> Double { (Double(bucket) + 0.5) * width.inSeconds }
}

/// One round of a storm: one or two simultaneous faults and their effect.
package struct StormRoundRecord: Sendable {
    let faults: String
    /// Counted from the start of the storm.
    let began: Interval
    let ended: Interval
    /// The longest time for which a queue got no confirm.
    let outage: Interval

    package init(faults: String, began: Interval, ended: Interval, outage: Interval) {
        self.faults = faults
        self.began = began
        self.ended = ended
        self.outage = outage
    }
}
