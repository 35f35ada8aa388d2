/// Rows under headings, aligned with spaces.
package struct TextTable: Sendable {
    private var rows: [[String]]

    package init(_ headings: [String]) { rows = [headings] }

    /// Appends a row. Control characters in its cells become spaces.
    package mutating func append(_ cells: [String]) { rows.append(cells.map(\.printable)) }

    /// The table's lines, without trailing spaces.
    package var text: String {
        var widths: [Int] = []
        for row in rows {
            for (column, cell) in row.enumerated() {
                if column == widths.count { widths.append(0) }
                widths[column] = max(widths[column], cell.count)
            }
        }
        return rows.map { row in
            var line = ""
            for (column, cell) in row.enumerated() {
                line += cell
                if column < row.count - 1 {
                    line += String(repeating: " ", count: widths[column] - cell.count + 2)
                }
            }
            while line.last == " " { line.removeLast() }
            return line
        }.joined(separator: "\n")
    }
}

extension Optional where Wrapped: BinaryInteger {
    /// A table cell for a number that not every row has.
    var cell: String { map { "\($0)" } ?? "" }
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
