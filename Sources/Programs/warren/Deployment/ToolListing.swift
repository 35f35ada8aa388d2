import ArgumentParser
import ManagementClient
import ManagementFormat

/// Prints a list in the format of RabbitMQ's tools, because scripts parse it.
struct ToolListing {
    var hasTitle = false
    var hasHeader = true
    var isJSON = false
    var isFramed = false

    func print(_ items: [JSON], named title: some StringProtocol, columns: [String]) throws {
        let rows = items.map { item in columns.map { item[$0] ?? ($0 == "user" ? item["name"] : nil) } }
        // A count that is unknown during an outage is not a misspelt column.
        let isComplete = items.contains { $0["counts_stale"] != true }
        for (index, column) in columns.enumerated() where isComplete && rows.allSatisfy({ $0[index] == nil }) {
            throw ValidationError("There is no column '\(column)'. See the lists of 'warren --help'.")
        }
        guard !isJSON else {
            let objects = rows.map { Dictionary(zip(columns, $0.map { $0 ?? .null })) { first, _ in first } }
            return Swift.print(JSON.array(objects.map(JSON.object)))
        }
        let cells = rows.map { $0.map { Self.text(of: $0 ?? .null).printable } }
        guard !isFramed else { return Swift.print(rows.isEmpty ? "No items" : Self.borderedTable([columns] + cells)) }
        if hasTitle { Swift.print("Listing \(title) ...") }
        if hasHeader && !rows.isEmpty { Swift.print(columns.joined(separator: "\t")) }
        for row in cells { Swift.print(row.joined(separator: "\t")) }
    }

    private static func borderedTable(_ rows: [[String]]) -> String {
        let widths = rows[0].indices.map { column in rows.map { $0[column].count }.max() ?? 0 }
        let borderLine = "+" + widths.map { String(repeating: "-", count: $0 + 2) + "+" }.joined()
        let lines = rows.map { row in
            "|" + zip(row, widths).map { " \($0)\(String(repeating: " ", count: $1 - $0.count)) |" }.joined()
        }
        return ([borderLine, lines[0], borderLine] + lines.dropFirst() + [borderLine]).joined(separator: "\n")
    }

    private static func text(of value: JSON) -> String {
        switch value {
        case .null: ""
        case .string(let text): text
        case .array(let elements): "[" + elements.map(text).joined(separator: ", ") + "]"
        default: value.description
        }
    }
}
