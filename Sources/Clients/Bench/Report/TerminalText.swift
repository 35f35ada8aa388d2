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
        var widths = [Int](repeating: 0, count: rows.map(\.count).max() ?? 0)
        for row in rows {
            for (column, cell) in row.enumerated() { widths[column] = max(widths[column], cell.count) }
        }
        while widths.reduce(0, +) + 2 * widths.count > columns,
            let widest = widths.indices.max(by: { widths[$0] < widths[$1] }), widths[widest] > 1
        {
            widths[widest] -= 1
        }
        return rows.map { row($0, widths: widths, labels: labels) }.joined(separator: "\n")
    }

    /// One row of a table whose column widths are known in advance.
    package static func row(_ cells: [String], widths: [Int], labels: Int = 0) -> String {
        var line = ""
        for (column, (cell, width)) in zip(cells, widths).enumerated() {
            let text = cell.count > width ? String(cell.prefix(width - 1)) + "…" : cell
            let padding = String(repeating: " ", count: width - text.count)
            line += "  " + (column < labels ? text + padding : padding + text)
        }
        while line.last == " " { line.removeLast() }
        return line
    }
}

extension BinaryInteger {
    package var withCommas: String {
        var text = ""
        for (position, digit) in String(magnitude).reversed().enumerated() {
            text = String(digit) + (position > 0 && position % 3 == 0 ? "," : "") + text
        }
        return self < 0 ? "-" + text : text
    }

    /// The number with a noun in the singular or plural: `1 trial`, `2 trials`.
    package func counted(_ noun: String, plural: String? = nil) -> String {
        "\(withCommas) \(self == 1 ? noun : plural ?? noun + "s")"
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
