/// Counts values by upper bounds, as Prometheus wants them. A value takes one comparison for each bound below it.
public struct BucketHistogram: Hashable, Sendable {
    /// Ascending; what is above the last has a count of its own.
    public let bounds: [UInt64]
    /// By bound, and behind them those above the last.
    public private(set) var counts: [UInt64]
    /// Of all values; it wraps around.
    public private(set) var sum: UInt64 = 0

    /// Without values.
    public init(bounds: [UInt64]) {
        self.bounds = bounds
        counts = Array(repeating: 0, count: bounds.count + 1)
    }

    /// For times in nanoseconds: from 100 µs to 5 s.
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

    /// Counts a time.
    public mutating func note(_ time: Interval) { note(time.nanoseconds) }

    /// What both have; of equal bounds.
    public static func + (a: BucketHistogram, b: BucketHistogram) -> BucketHistogram {
        precondition(a.bounds == b.bounds)
        var sum = a
        sum.sum &+= b.sum
        for index in sum.counts.indices { sum.counts[index] &+= b.counts[index] }
        return sum
    }
}
