import History
package import ManagementFormat

/// The times that a request wants samples of, as RabbitMQ's `NAME_age` and `NAME_incr` say them in seconds.
package struct SampleRange: Hashable, Sendable {
    /// Of one figure.
    package static let mostSamples = 500

    private var age: Int
    private var step: Int

    /// Nil unless both are numbers above 0.
    package init?(age: String?, increment: String?) {
        guard let age = age.flatMap({ Int($0) }), let step = increment.flatMap({ Int($0) }), age > 0, step > 0 else {
            return nil
        }
        self.age = min(age, ClusterHistory.span)
        self.step = min(step, ClusterHistory.span)
    }

    /// Multiples of the increment within `known`, ascending, up to the last one there; every second or third of them,
    /// and so on, where there would be more than `limit` behind the first.
    package func times(within known: ClosedRange<Int>, limit: Int = mostSamples) -> [Int] {
        let step = step(limit: limit)
        let last = known.upperBound / step * step
        return stride(from: last, through: max(last - age, known.lowerBound), by: -step).reversed()
    }

    /// The times of the whole range as RabbitMQ has them, whether or not anything is known of them.
    ///
    /// - Parameter roundsUp: the last one is the next multiple of the increment, not the one that has passed.
    package func times(endingAt now: Int, roundsUp: Bool, limit: Int = mostSamples) -> [Int] {
        times(within: 0...now + (roundsUp ? step(limit: limit) - 1 : 0), limit: limit)
    }

    private func step(limit: Int) -> Int { step * max(1, (age / step + limit - 1) / limit) }
}

extension JSON {
    /// RabbitMQ's `…_details` with samples, the newest first (`rabbit_mgmt_stats.erl`).
    ///
    /// - Parameter rate: what it grows by in a second now; nil for what it did between the last two samples.
    package init(samples: [(time: Int, value: UInt64)], rate: JSON?) {
        func growth(_ some: ArraySlice<(time: Int, value: UInt64)>) -> Double {
            guard let first = some.first, let last = some.last, last.time > first.time else { return 0 }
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
