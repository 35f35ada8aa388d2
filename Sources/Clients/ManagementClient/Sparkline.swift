package import ManagementFormat

/// A metric's samples as one line of text.
package struct Sparkline: Sendable {
    /// How far back the command line looks, in seconds.
    static let age = 600

    /// One for each step, oldest first; nil where the node has no sample.
    package let values: [Double?]

    /// - Parameters:
    ///   - details: the metric's `…_details` object.
    ///   - step: the requested interval between samples, in seconds.
    ///   - isCounter: whether to show the metric's growth per second instead of its value.
    /// - Returns: nil if the node keeps no metrics history.
    package init?(_ details: JSON?, step: Int, isCounter: Bool = false) {
        guard let rawSamples = details?["samples"]?.array else { return nil }
        var samples: [(time: Double, value: Double)] = []
        for sample in rawSamples {
            guard let time = sample["timestamp"]?.double, let value = sample["sample"]?.double else { continue }
            samples.append((time / 1_000, value))
        }
        samples.sort { $0.time < $1.time }
        var values = [Double?](repeating: nil, count: Sparkline.age / step)
        let newest = samples.last?.time ?? 0
        for (index, sample) in samples.enumerated() {
            let stepsAgo = ((newest - sample.time) / Double(step)).rounded()
            guard stepsAgo < Double(values.count) else { continue }
            var value = sample.value
            if isCounter {
                // Skip a step in which the counter was reset.
                guard index > 0, samples[index - 1].value <= value, samples[index - 1].time < sample.time else {
                    continue
                }
                value = (value - samples[index - 1].value) / (sample.time - samples[index - 1].time)
            }
            values[values.count - 1 - Int(stepsAgo)] = value
        }
        self.values = values
    }

    /// The query for samples of a kind, such as `lengths`.
    static func query(_ kind: String, step: Int) -> String {
        "\(kind)_age=\(age)&\(kind)_incr=\(step)&\(Queries.recordedSamples)=true"
    }

    private static let bars: [Character] = ["▁", "▂", "▃", "▄", "▅", "▆", "▇", "█"]

    /// Draws one character for each of the newest steps, scaled from zero to their maximum. Only zero gets the lowest
    /// bar, so that a low rate does not look idle. A step without a sample is a space.
    package func text(width: Int = .max) -> String {
        let visibleValues = values.suffix(max(0, width))
        let highest = visibleValues.compactMap { $0 }.max() ?? 0
        return String(
            visibleValues.map { (value: Double?) -> Character in
                guard let value else { return " " }
                guard value > 0 else { return Sparkline.bars[0] }
                return Sparkline.bars[max(1, Int((value / highest * 7).rounded()))]
            })
    }
}
