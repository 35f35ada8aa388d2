package import ManagementFormat

/// Shows browsed messages as text. No control character of a message reaches the output.
package struct MessageText {
    /// How much of a body a row needs, in bytes.
    package static let previewBytes: Int64 = 256

    private let clock: LocalClock

    package init(clock: LocalClock) { self.clock = clock }

    /// One row for each message. Columns that no message has are left out.
    package func table(_ messages: [JSON]) -> String {
        let columns = ["id", "published_at", "due", "routing_key", "origin", "reason", "consumer_tag", "moving"]
            .filter { name in messages.contains { ![nil, .null, false, ""].contains($0[name]) } }
        var table = TextTable(columns + ["bytes", "body"])
        for message in messages {
            let size = message["payload_bytes"]?.integer
            let payload = message["payload"]?.string ?? ""
            let words = payload.printable.split(whereSeparator: \.isWhitespace).joined(separator: " ")
            let body = Self.shortened(words + (payload.utf8.count < size ?? .min ? "…" : ""), to: 48)
            let cells = columns.map { Self.shortened(text($0, of: message), to: 32) }
            table.append(cells + [size.inline, message["payload_encoding"] == "base64" ? "(binary)" : body])
        }
        return table.text
    }

    /// Shows all fields of one message. Its content is indented, so that it cannot imitate another message.
    package func details(_ message: JSON) -> String {
        let properties = Self.members(message["properties"])
        var headers = Self.members(properties["headers"])
        let deaths = headers["x-death"]?.array ?? []
        let hasDeaths = !deaths.isEmpty && deaths.allSatisfy { $0["queue"] != nil }
        if hasDeaths { headers["x-death"] = nil }
        let fields = Self.members(message).keys.filter { !["id", "properties", "payload"].contains($0) }
        let sections: [(title: String, text: String)] = [
            ("Message \(text("id", of: message))", Self.keyValueTable(fields.map { [$0, text($0, of: message)] })),
            (
                "Properties",
                Self.keyValueTable(properties.filter { $0.key != "headers" }.map { [$0.key, $0.value.text] })
            ),
            ("Headers", Self.keyValueTable(headers.map { [$0.key, $0.value.text] })),
            ("x-death", hasDeaths ? deathTable(deaths) : ""),
            ("Body", text("payload", of: message)),
        ]
        var lines: [String] = []
        for section in sections where !section.text.isEmpty {
            lines.append(section.title)
            lines += section.text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline).map { "  \($0)" }
        }
        return lines.map(\.printable).joined(separator: "\n")
    }

    private func deathTable(_ deaths: [JSON]) -> String {
        let standardColumns = ["queue", "reason", "count", "time", "exchange", "routing-keys"]
        let columns = standardColumns + ["original-expiration"].filter { name in deaths.contains { $0[name] != nil } }
        var table = TextTable(columns)
        for death in deaths { table.append(columns.map { text($0, of: death) }) }
        return table.text
    }

    private func text(_ member: String, of object: JSON) -> String {
        let units: [String: Int64] = ["published_at": 1, "due": 1, "time": 1_000]
        // Publishers choose some of these numbers. Those after the year 9999 are shown as they are.
        guard let unit = units[member], let time = object[member]?.integer,
            (0..<253_402_300_800_000 / unit).contains(time)
        else { return object[member]?.text ?? "" }
        return clock.text(time * unit)
    }

    private static func keyValueTable(_ rows: [[String]]) -> String {
        var table = TextTable([])
        for row in rows.sorted(by: { $0[0] < $1[0] }) { table.append(row) }
        // The first line is the empty heading.
        return String(table.text.dropFirst())
    }

    private static func members(_ object: JSON?) -> [String: JSON] {
        if case .object(let members)? = object { members } else { [:] }
    }

    private static func shortened(_ text: String, to width: Int) -> String {
        text.count > width ? "\(text.prefix(width - 1))…" : text
    }
}
