import Bench
import ManagementFormat
package import Primitives

/// Exact statistics of a small sample of durations.
package struct DurationSample: Hashable, Sendable {
    /// In ascending order, never empty.
    package let values: [Interval]

    /// Returns nil if `values` is empty.
    package init?(_ values: [Interval]) {
        guard !values.isEmpty else { return nil }
        self.values = values.sorted()
    }

    /// For an even count, the mean of the two middle values.
    package var median: Interval {
        let upper = values[values.count / 2]
        guard values.count % 2 == 0 else { return upper }
        return Interval(nanoseconds: (upper.nanoseconds + values[values.count / 2 - 1].nanoseconds) / 2)
    }

    /// The smallest value that `percent` of the values do not exceed.
    package func percentile(_ percent: Int) -> Interval {
        values[max(1, (values.count * percent + 99) / 100) - 1]
    }

    package var maximum: Interval { values[values.count - 1] }

    /// Whether there are enough values for a percentile to differ from the maximum: 10 for p90, 100 for p99.
    package func supports(_ percent: Int) -> Bool { values.count * (100 - percent) >= 100 }

    var json: JSON {
        [
            "n": .count(values.count), "min": values[0].json, "p50": median.json,
            "p90": percentile(90).json, "p99": percentile(99).json, "max": maximum.json,
        ]
    }

    /// Groups the values into at most `limit` histogram bins, whose width is a round number of milliseconds.
    package func bins(limit: Int = 20) -> (width: Interval, first: UInt64, counts: [Int]) {
        var width: UInt64 = 1
        for step in 1... {
            let first = values[0].nanoseconds / (width * 1_000_000)
            let last = maximum.nanoseconds / (width * 1_000_000)
            if last - first < UInt64(limit) {
                var counts = [Int](repeating: 0, count: Int(last - first) + 1)
                for value in values { counts[Int(value.nanoseconds / (width * 1_000_000) - first)] += 1 }
                return (.milliseconds(width), first, counts)
            }
            // The widths are 1, 2, 5, 10, …
            width = step % 3 == 2 ? width * 5 / 2 : width * 2
        }
        preconditionFailure("widths grow")
    }
}
