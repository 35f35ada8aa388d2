import ManagementFormat

/// One figure of a saved run, with a sample from each of its repetitions.
package struct Figure: Sendable {
    static let failoverTime = "Failover time"
    static let clientWait = "Longest client wait"
    static let noFault = "no known fault"

    let name: String
    /// The kind of fault or the load; nil for the whole run.
    let subject: String?
    /// In ascending order, never empty. Infinity stands for a wait that did not end.
    let samples: [Double]
    var unit = "ms"
    /// Lower values cannot be told apart.
    var resolution = 0.0
    /// Whether the measuring program was itself held up during the median sample.
    var isUpperBound = false
    /// The member of a benchmark's `medians`.
    var key = ""

    init?(_ name: String, of subject: String? = nil, _ samples: [Double], resolution: Double = 0) {
        guard !samples.isEmpty else { return nil }
        (self.name, self.subject, self.samples, self.resolution) = (name, subject, samples.sorted(), resolution)
    }

    var median: Double { (samples[(samples.count - 1) / 2] + samples[samples.count / 2]) / 2 }
    var isRate: Bool { unit.hasSuffix("/s") }
    /// Whether the figure can fail a comparison. The tails and the resources of a benchmark vary too much.
    var isDecisive: Bool { key.isEmpty || isRate || key == "confirm_p50_ms" || key == "declare_ms" }

    /// - Parameter inSeconds: whether milliseconds are shown as seconds.
    func text(_ value: Double, inSeconds: Bool = false) -> String {
        guard value.isFinite else { return "no recovery" }
        guard value >= resolution || resolution == 0 else {
            return "under " + (inSeconds ? text(resolution, inSeconds: true) : resolution.withCommas)
        }
        let value = inSeconds ? value / 1_000 : value
        return value < 100 && !isRate ? value.fixed(value < 10 ? 2 : 1) : value.withCommas
    }

    private func medianText(inSeconds: Bool) -> String {
        (isUpperBound && median >= resolution && median.isFinite ? "at most " : "") + text(median, inSeconds: inSeconds)
    }

    /// The median with its range.
    func cell(inSeconds: Bool = false) -> String {
        medianText(inSeconds: inSeconds) + (range(inSeconds: inSeconds).map { " (\($0))" } ?? "")
    }

    /// The median with its unit.
    func phrase(inSeconds: Bool = false) -> String {
        medianText(inSeconds: inSeconds) + (median.isFinite ? " " + (inSeconds ? "s" : unit) : "")
    }

    /// The lowest and the highest sample; nil if they look the same.
    func range(inSeconds: Bool = false) -> String? {
        let ends = [samples[0], samples[samples.count - 1]].map { text($0, inSeconds: inSeconds) }
        return ends[0] == ends[1] ? nil : ends.joined(separator: ends.contains { $0.contains(" ") } ? " to " : "–")
    }

    /// The value and the note of a key metric.
    package var headline: (String, String) {
        let inSeconds = unit == "ms" && samples[0] >= 1_000
        let range = range(inSeconds: inSeconds).map { "; range \($0)" } ?? ""
        return (phrase(inSeconds: inSeconds), samples.count == 1 ? "one run" : "median of \(samples.count)\(range)")
    }

    /// This median divided by the other; nil if either is below its resolution or did not end.
    func ratio(to other: Figure) -> Double? {
        [self, other].allSatisfy { $0.median >= $0.resolution && $0.median.isFinite && $0.median > 0 }
            ? median / other.median : nil
    }

    /// Whether the samples overlap, so that chance may explain the difference.
    func overlaps(_ other: Figure) -> Bool {
        max(samples[0], other.samples[0]) <= min(samples[samples.count - 1], other.samples[other.samples.count - 1])
    }

    /// Whether the median is certain to be more than `factor` times as bad as the other's.
    func isWorse(than other: Figure, by factor: Double) -> Bool {
        isRate
            ? median * factor < other.median
            : median >= resolution && median > max(other.median, other.resolution) * factor
    }
}
