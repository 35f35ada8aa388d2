/// Rows under headings, aligned with spaces.
package struct TextTable: Sendable {
    private var rows: [[String]]

    package init(_ headings: [String]) { rows = [headings] }

    package init(rows: [[String]]) { self.rows = rows }

    /// Appends a row. Control characters in its cells become spaces.
    package mutating func append(_ cells: [String]) { rows.append(cells.map(\.printable)) }

    /// The table's lines, without trailing spaces.
    package var text: String { text(labels: .max, within: .max, indent: "") }

    /// Aligns the first `labels` columns to the left and the others to the right. Long cells are shortened.
    package func text(labels: Int, within columns: Int, indent: String) -> String {
        var widths = [Int](repeating: 0, count: rows.map(\.count).max() ?? 0)
        for row in rows {
            for (column, cell) in row.enumerated() { widths[column] = max(widths[column], cell.count) }
        }
        while widths.reduce(0, +) + 2 * widths.count > columns,
            let widest = widths.indices.max(by: { widths[$0] < widths[$1] }), widths[widest] > 1
        {
            widths[widest] -= 1
        }
        return rows.map { TextTable.row($0, widths: widths, labels: labels, indent: indent) }.joined(separator: "\n")
    }

    /// One row of a table whose column widths are known in advance.
    package static func row(_ cells: [String], widths: [Int], labels: Int = 0, indent: String = "  ") -> String {
        var line = indent
        for (column, (cell, width)) in zip(cells, widths).enumerated() {
            let text = cell.count > width ? String(cell.prefix(width - 1)) + "…" : cell
            let padding = String(repeating: " ", count: width - text.count)
            line += (column < labels ? text + padding : padding + text) + "  "
        }
        while line.last == " " { line.removeLast() }
        return line
    }
}

extension BinaryInteger {
    package var withCommas: String {
        let digits = Array(String(magnitude))
        let groups = stride(from: digits.count, to: 0, by: -3).map { String(digits[Swift.max($0 - 3, 0)..<$0]) }
        return (self < 0 ? "-" : "") + groups.reversed().joined(separator: ",")
    }

    /// The number with a noun in the singular or plural: `1 trial`, `2 trials`.
    package func counted(_ noun: String, plural: String? = nil) -> String {
        "\(withCommas) \(self == 1 ? noun : plural ?? noun + "s")"
    }
}

extension Optional where Wrapped: BinaryInteger {
    /// A table cell for a number that not every row has.
    package var cell: String { map { "\($0)" } ?? "" }
    /// The number, or a question mark if it is unknown.
    package var inline: String { map { "\($0)" } ?? "?" }
}

extension String {
    /// The string with spaces for control characters, so that a client's names cannot control an operator's terminal.
    package var printable: String {
        let scalars = unicodeScalars.map { scalar -> Unicode.Scalar in
            scalar.properties.generalCategory == .control || scalar.properties.isBidiControl ? " " : scalar
        }
        return String(String.UnicodeScalarView(scalars))
    }
}
