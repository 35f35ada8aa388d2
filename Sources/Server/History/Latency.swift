package import Primitives

/// The latencies that were measured in one interval, in microseconds. A value is nil if there were too few samples.
package struct Latency: Hashable, Sendable {
    /// The upper bounds of all confirm buckets but the last, which has none.
    private static let bounds = BucketHistogram.times.bounds.map { Double($0 / 1_000) }

    /// From the arrival of a message until its confirm.
    package var confirmMean: Double?
    /// Interpolated within a histogram bucket. It needs at least 100 samples.
    package var confirm99: Double?
    /// From a leader's proposal until its commit.
    package var commitMean: Double?

    /// - Parameter count: how much a measure grew in the interval.
    init(count: (Measure) -> Double) {
        let buckets = Measure.confirmBuckets.map(count)
        let total = buckets.reduce(0, +)
        if total > 0 { confirmMean = count(.confirmTime) / total }
        if total >= 100 { confirm99 = Latency.value(ofRank: total * 0.99, in: buckets) }
        if count(.commits) > 0 { commitMean = count(.commitTime) / count(.commits) }
    }

    private static func value(ofRank rank: Double, in buckets: [Double]) -> Double {
        var remaining = rank
        var lower = 0.0
        for (count, upper) in zip(buckets, bounds) {
            if remaining <= count { return lower + (upper - lower) * remaining / count }
            remaining -= count
            lower = upper
        }
        return lower
    }
}

extension Readings {
    /// Sets the latency measures to the increase of two histograms with the buckets of `BucketHistogram.times`.
    package mutating func setLatencies(
        confirms: (before: BucketHistogram, now: BucketHistogram),
        commits: (before: BucketHistogram, now: BucketHistogram)
    ) {
        for (measure, counts) in zip(Measure.confirmBuckets, zip(confirms.now.counts, confirms.before.counts)) {
            self[measure] = counts.0 &- counts.1
        }
        self[.confirmTime] = (confirms.now.sum &- confirms.before.sum) / 1_000
        self[.commits] = commits.now.counts.reduce(0, &+) &- commits.before.counts.reduce(0, &+)
        self[.commitTime] = (commits.now.sum &- commits.before.sum) / 1_000
    }
}

extension [Point] {
    /// Returns the latencies between consecutive `times`, which must be ascending.
    package func latencies(between times: [Int]) -> [Latency] {
        let measures = Measure.confirmBuckets + [.confirmTime, .commits, .commitTime]
        let sums = Dictionary(uniqueKeysWithValues: measures.map { ($0, values(of: $0, at: times)) })
        return times.indices.dropFirst().map { index in
            Latency { measure in sums[measure].map { Double($0[index] - Swift.min($0[index - 1], $0[index])) } ?? 0 }
        }
    }
}
