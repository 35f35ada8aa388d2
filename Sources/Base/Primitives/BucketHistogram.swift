/// A histogram with Prometheus-style upper bounds. Counting a value costs one comparison for each bound below it.
public struct BucketHistogram: Hashable, Sendable {
    /// The upper bounds, in ascending order.
    public let bounds: [UInt64]
    /// One count for each bound, followed by the count of values above the last bound.
    public private(set) var counts: [UInt64]
    /// The sum of all values. It wraps around on overflow.
    public private(set) var sum: UInt64 = 0

    /// Creates an empty histogram.
    public init(bounds: [UInt64]) {
        self.bounds = bounds
        counts = Array(repeating: 0, count: bounds.count + 1)
    }

    /// An empty histogram for durations in nanoseconds, with bounds from 100 µs to 5 s.
    public static var times: BucketHistogram {
        var bounds: [UInt64] = []
        var unit: UInt64 = 100_000
        while unit <= 1_000_000_000 {
            bounds += [unit, unit * 5 / 2, unit * 5]
            unit *= 10
        }
        return BucketHistogram(bounds: bounds)
    }

    /// Counts a value.
    public mutating func note(_ value: UInt64) {
        var index = 0
        while index < bounds.count && value > bounds[index] { index += 1 }
        counts[index] &+= 1
        sum &+= value
    }

    /// Counts a duration.
    public mutating func note(_ time: Interval) { note(time.nanoseconds) }

    /// Merges two histograms, which must have the same bounds.
    public static func + (a: BucketHistogram, b: BucketHistogram) -> BucketHistogram {
        precondition(a.bounds == b.bounds)
        var sum = a
        sum.sum &+= b.sum
        for index in sum.counts.indices { sum.counts[index] &+= b.counts[index] }
        return sum
    }
}
