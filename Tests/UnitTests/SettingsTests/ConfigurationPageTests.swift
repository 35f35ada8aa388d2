import Foundation
import Settings
import Testing

/// The page *Configuration* and the code know the same keys and defaults.
@Suite struct ConfigurationPageTests {
    private static let path = "docs/configuration.md"

    private struct Row {
        var key: String
        /// Nil where the page describes it in words, or there is none.
        var defaultValue: String?
    }

    /// The lines of tables with the columns key, values, default, meaning.
    private func rows() throws -> [Row] {
        let root = URL(fileURLWithPath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
            .deletingLastPathComponent().deletingLastPathComponent()
        let page = try String(contentsOf: root.appendingPathComponent(ConfigurationPageTests.path), encoding: .utf8)
        return page.split(separator: "\n").compactMap { line in
            let cells = line.split(separator: "|", omittingEmptySubsequences: false).map {
                $0.trimmingCharacters(in: .whitespaces)
            }
            guard cells.count == 6, let key = code(cells[1]) else { return nil }
            return Row(key: key, defaultValue: code(cells[3]))
        }
    }

    /// What stands between the backticks of a cell that has nothing else.
    private func code(_ cell: String) -> String? {
        let inside = cell.dropFirst().dropLast()
        guard cell.count > 2, cell.first == "`", cell.last == "`", !inside.contains("`") else { return nil }
        return String(inside)
    }

    /// A key as the page names it: `nodes.1` is `nodes.N`.
    private func general(_ key: String) -> String {
        if key.hasPrefix("loopback_users.") { return "loopback_users.USER" }
        if key.hasPrefix("default_user_tags.") { return "default_user_tags.TAG" }
        guard let dot = key.lastIndex(of: "."), Int(key[key.index(after: dot)...]) != nil else { return key }
        return key[...dot] + "N"
    }

    /// All that a configuration says, the elements of sets in order. Properties such as `hasVersions` tell that
    /// something was set, not what holds.
    private func text(_ value: Any) -> String {
        let mirror = Mirror(reflecting: value)
        guard !mirror.children.isEmpty else { return "\(value)" }
        let parts = mirror.children.filter { $0.label?.hasPrefix("has") != true }.map {
            "\($0.label ?? ""): \(text($0.value))"
        }
        return "(\((mirror.displayStyle == .set ? parts.sorted() : parts).joined(separator: ", ")))"
    }

    @Test func everyKeyIsOnThePageOnce() throws {
        let listed = try rows().map(\.key)
        let known = Set(ServerConfiguration.keys.map(general))
        for key in known.subtracting(listed).sorted() { Issue.record("\(key) is missing in \(Self.path)") }
        for key in Set(listed).subtracting(known).sorted() { Issue.record("\(key) of \(Self.path) is no key") }
        #expect(Set(listed).count == listed.count)
    }

    @Test func theDefaultsAreTheCodes() throws {
        let without = text(try ServerConfiguration([]))
        let settings = try rows().compactMap { row in
            row.defaultValue.map { Setting(key: row.key, value: $0, origin: Self.path) }
        }
        #expect(settings.count > 30)
        for setting in settings {
            let configuration = try ServerConfiguration([setting])
            #expect(text(configuration) == without, "\(setting.key) = \(setting.value) is not the default")
        }
    }
}
