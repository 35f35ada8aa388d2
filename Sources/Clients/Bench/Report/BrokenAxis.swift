/// A time axis in milliseconds that shortens long waits, so that the quick steps between them remain distinct.
package struct BrokenAxis {
    /// The segments that are drawn to scale, in order. A shortened wait lies between adjacent segments.
    private let segments: [Axis]

    private static let breakLimit = 4
    private static let shortestBreak = 10.0

    /// Creates an axis from coordinate `start` to `end`, on which all `times` lie in segments of the same scale.
    package init(_ times: [Double], from start: Double, to end: Double) {
        let times = times.isEmpty ? [0] : times.sorted()
        let gaps = zip(times, times.dropFirst()).map { $1 - $0 }.sorted(by: >)
        // A wait is shortened if it is more than twice as long as all shorter ones together.
        let last = gaps.indices.dropLast().prefix(Self.breakLimit).last {
            gaps[$0] > max(Self.shortestBreak, 2 * gaps[($0 + 1)...].reduce(0, +))
        }
        var ranges = [(low: times[0], high: times[0])]
        for (previous, time) in zip(times, times.dropFirst()) {
            if let last, time - previous >= gaps[last] { ranges.append((time, time)) }
            ranges[ranges.count - 1].high = time
        }
        let span = ranges.reduce(0) { $0 + $1.high - $1.low }
        let margin = max(0.01, span * 0.03)
        let breaks = Double(ranges.count - 1)
        let breakWidth = (end - start) * 0.4 / (breaks + 1)
        let scale = (end - start - breaks * breakWidth) / (span + 2 * margin * (breaks + 1))
        var left = start
        segments = ranges.map { low, high in
            let width = (high - low + 2 * margin) * scale
            defer { left += width + breakWidth }
            return Axis(
                low - margin, high + margin, from: left, to: left + width, ticks: max(0.01, width / 50),
                roundsUp: false)
        }
    }

    package func position(_ time: Double) -> Double { (segments.last { $0.low <= time } ?? segments[0]).position(time) }

    var ticks: [(position: Double, label: String)] { segments.flatMap(\.ticks) }

    /// The coordinate of the middle of each shortened wait.
    package var breaks: [Double] {
        zip(segments, segments.dropFirst()).map { ($0.position($0.high) + $1.position($1.low)) / 2 }
    }
}
