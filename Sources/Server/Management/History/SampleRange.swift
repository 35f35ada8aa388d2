import History
package import ManagementFormat

/// The sample times that a request selects with RabbitMQ's `NAME_age` and `NAME_incr`, both in seconds.
package struct SampleRange: Hashable, Sendable {
    package static let maxSamples = 500

    private var age: Int
    private var step: Int

    /// Returns nil unless the age and the increment are positive integers.
    package init?(age: String?, increment: String?) {
        guard let age = age.flatMap({ Int($0) }), let step = increment.flatMap({ Int($0) }), age > 0, step > 0 else {
            return nil
        }
        self.age = min(age, ClusterHistory.span)
        self.step = min(step, ClusterHistory.span)
    }

    /// The sample times within `recordedRange`: ascending multiples of the increment, up to the latest one. The step
    /// is widened if more than `limit` samples would follow the first.
    package func times(within recordedRange: ClosedRange<Int>, limit: Int = maxSamples) -> [Int] {
        let step = step(limit: limit)
        let last = recordedRange.upperBound / step * step
        return stride(from: last, through: max(last - age, recordedRange.lowerBound), by: -step).reversed()
    }

    /// The sample times of the whole range, including those without data, as in RabbitMQ.
    ///
    /// - Parameter roundsUp: ends at the next multiple of the increment instead of the previous one.
    package func times(endingAt now: Int, roundsUp: Bool, limit: Int = maxSamples) -> [Int] {
        times(within: 0...now + (roundsUp ? step(limit: limit) - 1 : 0), limit: limit)
    }

    private func step(limit: Int) -> Int { step * max(1, (age / step + limit - 1) / limit) }
}

extension JSON {
    /// RabbitMQ's `…_details` with samples, newest first (`rabbit_mgmt_stats.erl`).
    ///
    /// - Parameter rate: the current rate per second; nil to derive it from the last two samples.
    package init(samples: [(time: Int, value: UInt64)], rate: JSON?) {
        func growth(_ window: ArraySlice<(time: Int, value: UInt64)>) -> Double {
            guard let first = window.first, let last = window.last, last.time > first.time else { return 0 }
            return (Double(last.value) - Double(first.value)) / Double(last.time - first.time)
        }
        let sum = samples.reduce(0.0) { $0 + Double($1.value) }
        self = [
            "rate": rate ?? .number(growth(samples.suffix(2))),
            "avg": .number(sum / Double(Swift.max(samples.count, 1))), "avg_rate": .number(growth(samples[...])),
            "samples": .array(
                samples.reversed().map {
                    ["sample": .integer(Int64(clamping: $0.value)), "timestamp": .integer(Int64($0.time) * 1_000)]
                }),
        ]
    }
}
