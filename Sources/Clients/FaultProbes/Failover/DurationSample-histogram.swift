import Bench
import Primitives

extension DurationSample {
    /// A histogram of block characters, one line for each bin.
    package var terminalHistogram: String {
        let (width, first, counts) = bins(limit: 12)
        let most = counts.max() ?? 1
        let step = width.nanoseconds / 1_000_000
        var lines: [String] = []
        for (bin, count) in zip(first..., counts) {
            let label = "\(bin * step)–\((bin + 1) * step)"
            let bar = String(repeating: "█", count: (count * 40 + most - 1) / most)
            lines.append(String(repeating: " ", count: max(0, 14 - label.count)) + "\(label) ms  \(bar) \(count)")
        }
        return lines.joined(separator: "\n")
    }

    func chart(_ caption: String, x label: String, width: Int) -> Chart {
        let (binWidth, first, counts) = bins()
        let step = binWidth.nanoseconds / 1_000_000
        return .histogram(caption, counts: counts, first: first * step, binWidth: step, x: label, width: width)
    }
}
