package import Bench
package import Primitives

/// A run's confirms in time buckets. Adjacent buckets are merged when the limit is reached, which bounds the size.
package struct ConfirmTimeline: Sendable {
    private static let limit = 512

    private let start: Instant
    private var width = Interval.milliseconds(100)
    private var buckets: [(count: UInt64, slowest: Interval)] = []
    private var latencies = Latencies()

    package init(start: Instant) { self.start = start }

    package mutating func record(_ latency: Interval, at now: Instant) {
        latencies.record(latency)
        let index = extend(to: now)
        buckets[index] = (buckets[index].count + 1, max(buckets[index].slowest, latency))
    }

    /// Adds buckets up to `now`, and returns the index of the bucket that contains `now`.
    @discardableResult
    mutating func extend(to now: Instant) -> Int {
        while (now - start).nanoseconds / width.nanoseconds >= UInt64(Self.limit) { mergeAdjacentBuckets() }
        let index = Int((now - start).nanoseconds / width.nanoseconds)
        while buckets.count <= index { buckets.append((0, .zero)) }
        return index
    }

    private mutating func mergeAdjacentBuckets() {
        if buckets.count % 2 == 1 { buckets.append((0, .zero)) }
        buckets = stride(from: 0, to: buckets.count, by: 2).map {
            (buckets[$0].count + buckets[$0 + 1].count, max(buckets[$0].slowest, buckets[$0 + 1].slowest))
        }
        width = width * 2
    }

    /// The longest wait in each bucket in milliseconds, by seconds since the start. During an outage, the wait is the
    /// time since the outage began; a bucket without confirms would otherwise look like perfect service.
    package func waits(during outages: [(from: Double, length: Double)]) -> [(x: Double, y: Double)] {
        buckets.enumerated().compactMap { index, bucket in
            let now = time(of: index)
            let age = outages.filter { $0.from < now && now < $0.from + $0.length }.map { 1_000 * (now - $0.from) }
                .max()
            return bucket.count > 0 || age != nil ? (now, max(age ?? 0, bucket.slowest.inMilliseconds)) : nil
        }
    }

    package var summary: LatencySummary { latencies.summary }

    private func time(of bucket: Int) -> Double { (Double(bucket) + 0.5) * width.inSeconds }
}
