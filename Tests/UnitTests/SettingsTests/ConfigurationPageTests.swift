import Foundation
import Settings
@_spi(Reflection) import Swift
import Testing

/// The *Configuration* page of the manual lists the same keys and defaults as the code.
@Suite struct ConfigurationPageTests {
    private static let path = "docs/reference/configuration.md"
    /// The sections that the page abbreviates as `WEB`.
    private static let webSections = ["web_stomp", "web_mqtt", "web_amqp"]
    /// The sections that have every key of `ssl_options`, and inherit its values.
    private static let tlsSections = [
        "prometheus.ssl", "management.ssl", "web_stomp.ssl", "web_mqtt.ssl", "web_amqp.ssl",
    ]

    private struct Row {
        var key: String
        /// Nil if the page describes the default in words, or if there is no default.
        var defaultValue: String?
    }

    /// One row for each key in the tables with the columns key, default and meaning.
    private func rows() throws -> [Row] {
        let root = URL(fileURLWithPath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
            .deletingLastPathComponent().deletingLastPathComponent()
        let page = try String(contentsOf: root.appendingPathComponent(ConfigurationPageTests.path), encoding: .utf8)
        for section in Self.webSections + Self.tlsSections where !page.contains("`\(section)`") {
            Issue.record("\(section) is missing in \(Self.path)")
        }
        var parsedRows: [Row] = []
        for line in page.components(separatedBy: "\n") {
            let cells = line.split(separator: "|", omittingEmptySubsequences: false).map {
                $0.trimmingCharacters(in: .whitespaces)
            }
            guard cells.count == 5 else { continue }
            for key in cells[1].components(separatedBy: ", ").compactMap(code) {
                parsedRows += expanded(Row(key: key, defaultValue: code(cells[2])))
            }
        }
        return parsedRows
    }

    /// Repeats a row for each section that it describes.
    private func expanded(_ row: Row) -> [Row] {
        let suffix = String(row.key.drop { $0 != "." })
        if row.key.hasPrefix("WEB.") {
            return Self.webSections.map { Row(key: $0 + suffix, defaultValue: row.defaultValue) }
        }
        guard row.key.hasPrefix("ssl_options.") else { return [row] }
        let inheritedRows: [Row] = Self.tlsSections.map { Row(key: $0 + suffix, defaultValue: nil) }
        return [row] + inheritedRows
    }

    /// The text between the backticks, if the cell is a single code span.
    private func code(_ cell: String) -> String? {
        let inside = cell.dropFirst().dropLast()
        guard cell.count > 2, cell.first == "`", cell.last == "`", !inside.contains("`") else { return nil }
        return String(inside)
    }

    /// The key as the page writes it: `nodes.1` becomes `nodes.N`.
    private func documentedForm(_ key: String) -> String {
        if key.hasPrefix("loopback_users.") { return "loopback_users.USER" }
        if key.hasPrefix("default_user_tags.") { return "default_user_tags.TAG" }
        guard let dot = key.lastIndex(of: "."), Int(key[key.index(after: dot)...]) != nil else { return key }
        return key[...dot] + "N"
    }

    /// Whether a property holds a value, as opposed to recording that a key was set.
    private func holdsValue(_ name: String) -> Bool {
        !name.hasPrefix("has") && !["isConfigured", "keyOrigins", "warnings"].contains(name)
    }

    /// A recursive description of a value. Sets are sorted, and repeated list elements appear once.
    private func text(_ value: Any) -> String {
        let mirror = Mirror(reflecting: value)
        guard !mirror.children.isEmpty else { return "\(value)" }
        var seenKeys: Set<String> = []
        let parts = mirror.children.filter { holdsValue($0.label ?? "") }
            .map { "\($0.label ?? ""): \(text($0.value))" }.filter { seenKeys.insert($0).inserted }
        return "(\((mirror.displayStyle == .set ? parts.sorted() : parts).joined(separator: ", ")))"
    }

    /// Reads the stored properties themselves, because the configuration's own mirror hides them.
    private func text(ofFields configuration: ServerConfiguration) -> [String] {
        var fields: [String] = []
        _forEachFieldWithKeyPath(of: ServerConfiguration.self) { name, path in
            let name = String(cString: name)
            if holdsValue(name) { fields.append("\(name): \(text(configuration[keyPath: path]))") }
            return true
        }
        return fields
    }

    @Test func everyKeyIsOnThePageOnce() throws {
        let documentedKeys = try rows().map(\.key)
        let implementedKeys = Set(ServerConfiguration.keys.map(documentedForm))
        for key in implementedKeys.subtracting(documentedKeys).sorted() {
            Issue.record("\(key) is missing in \(Self.path)")
        }
        for key in Set(documentedKeys).subtracting(implementedKeys).sorted() {
            Issue.record("\(key) of \(Self.path) is no key")
        }
        #expect(Set(documentedKeys).count == documentedKeys.count)
    }

    @Test func documentedDefaultsMatchTheCode() throws {
        let without = text(ofFields: try ServerConfiguration([]))
        #expect(without.count > 20)
        let settings = try rows().compactMap { row in
            row.defaultValue.map { Setting(key: row.key, value: $0, origin: Self.path) }
        }
        #expect(settings.count > 30)
        for setting in settings {
            let configuration = try ServerConfiguration([setting])
            let changedFields = text(ofFields: configuration).filter { !without.contains($0) }
            #expect(changedFields == [], "\(setting.key) = \(setting.value) is not the default")
        }
    }
}
