import Histogram
package import ManagementFormat
package import Primitives

/// Latencies in a histogram of three significant digits, up to an hour.
package struct Latencies: Sendable {
    private static let highest: UInt64 = 3_600_000_000_000
    private var histogram = Histogram<UInt64>(lowestDiscernibleValue: 512, highestTrackableValue: Latencies.highest)

    package init() {}

    package mutating func record(_ latency: Interval) { histogram.record(min(latency.nanoseconds, Self.highest)) }

    package var summary: LatencySummary {
        var summary = LatencySummary()
        summary.count = histogram.totalCount
        guard summary.count > 0 else { return summary }
        func at(_ percentile: Double) -> Interval {
            Interval(nanoseconds: min(histogram.valueAtPercentile(percentile), histogram.maxRecorded))
        }
        summary.mean = Interval(nanoseconds: UInt64(histogram.mean))
        summary.p50 = at(50)
        summary.p90 = at(90)
        summary.p99 = at(99)
        summary.p999 = at(99.9)
        summary.maximum = Interval(nanoseconds: histogram.maxRecorded)
        return summary
    }
}

package struct LatencySummary: Hashable, Sendable {
    /// The number of samples. If it is 0, so are all other fields.
    package var count: UInt64 = 0
    package var mean = Interval.zero
    package var p50 = Interval.zero
    package var p90 = Interval.zero
    package var p99 = Interval.zero
    package var p999 = Interval.zero
    package var maximum = Interval.zero

    package init() {}

    /// The percentiles that the sample is large enough for, and the maximum. In a smaller sample, a percentile would
    /// just equal the maximum.
    package var supported: [(name: String, value: Interval)] {
        let all: [(String, Interval, UInt64)] = [
            ("median", p50, 1), ("p90", p90, 10), ("p99", p99, 100), ("p99.9", p999, 1_000), ("max", maximum, 1),
        ]
        return all.filter { count >= $0.2 }.map { ($0.0, $0.1) }
    }

    package func chart(_ caption: String, width: Int) -> Chart {
        let bars = supported.map {
            Chart.Bar($0.name, [Chart.Segment("", .blue, $0.value.inMilliseconds)], note: $0.value.phrase)
        }
        return .bars("\(caption) (\(count.counted("sample")))", bars, unit: "ms", width: width)
    }

    package var json: JSON {
        [
            "count": .count(count), "mean_ms": mean.json, "p50_ms": p50.json, "p90_ms": p90.json,
            "p99_ms": p99.json, "p999_ms": p999.json, "max_ms": maximum.json,
        ]
    }
}

extension Interval {
    package var inMilliseconds: Double { Double(nanoseconds) / 1e6 }
    package var inSeconds: Double { Double(nanoseconds) / 1e9 }

    /// Negative values are clamped to zero.
    package init(inSeconds seconds: Double) { self.init(nanoseconds: UInt64(max(0, min(seconds, 1e9)) * 1e9)) }

    /// Milliseconds, with two decimals below 10 and one otherwise.
    package var text: String { inMilliseconds.fixed(inMilliseconds < 10 ? 2 : 1) }
    package var json: JSON { .rounded(inMilliseconds) }
}
