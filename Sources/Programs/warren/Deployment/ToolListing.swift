import ArgumentParser
import ManagementClient
import ManagementFormat

/// Prints a list as RabbitMQ's tools do, with tabs between the columns, because scripts cut and search it.
struct ToolListing {
    var hasTitle = false
    var hasHeader = true
    var isJSON = false

    func print(_ items: [JSON], named title: some StringProtocol, columns: [String]) throws {
        let rows = items.map { item in columns.map { item[$0] ?? ($0 == "user" ? item["name"] : nil) } }
        for (index, column) in columns.enumerated() where !rows.isEmpty && rows.allSatisfy({ $0[index] == nil }) {
            throw ValidationError("There is no column '\(column)'. See the lists of 'warren --help'.")
        }
        guard !isJSON else {
            let objects = rows.map { Dictionary(zip(columns, $0.map { $0 ?? .null })) { first, _ in first } }
            return Swift.print(JSON.array(objects.map(JSON.object)))
        }
        if hasTitle { Swift.print("Listing \(title) ...") }
        if hasHeader && !rows.isEmpty { Swift.print(columns.joined(separator: "\t")) }
        for row in rows { Swift.print(row.map { Self.text(of: $0 ?? .null).printable }.joined(separator: "\t")) }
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
