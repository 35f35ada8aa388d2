import ManagementFormat
package import Primitives

/// Lays out text for a terminal of 100 columns.
package enum TerminalText {
    /// The width that no line of a report exceeds.
    package static let columns = 100

    /// Breaks `text` at spaces. Every line starts with `indent` spaces; a word that fits on no line is split.
    package static func wrap(_ text: String, indent: Int = 0) -> String {
        text.wrapped(to: columns, indent: indent, splitsLongWords: true)
    }

    /// Aligns the first `labels` columns to the left and the others to the right. Long cells are shortened.
    package static func table(_ rows: [[String]], labels: Int = 1) -> String {
        TextTable(rows: rows).text(labels: labels, within: columns, indent: "  ")
    }
}

extension String {
    package var withCapital: String { prefix(1).uppercased() + dropFirst() }
}

extension Double {
    package var withCommas: String { Int64(exactly: rounded())?.withCommas ?? fixed(0) }
}

extension Interval {
    /// The duration with its unit, for a sentence: `43.1 ms` or `5.21 s`.
    package var phrase: String { inSeconds < 1 ? "\(text) ms" : "\(inSeconds.fixed(2)) s" }
}
