package import ManagementFormat

/// The number of dead letters for each source queue and reason, added up over several responses.
package struct OriginSummary: Sendable {
    private var groups: [[JSON]: (messages: Int64, exists: JSON)] = [:]

    package init() {}

    package mutating func add(_ origins: [JSON]) throws(ManagementFailure) {
        for origin in origins {
            let key = [origin["queue"] ?? .null, origin["reason"] ?? .null]
            let previousCount = groups[key]?.messages ?? 0
            groups[key] = try (previousCount &+ origin.required("messages"), origin["exists"] ?? false)
        }
    }

    /// The largest group comes first.
    package var origins: [JSON] {
        groups.sorted { one, other in
            guard one.value.messages == other.value.messages else { return one.value.messages > other.value.messages }
            return one.key.map(\.text).lexicographicallyPrecedes(other.key.map(\.text))
        }.map { key, group -> JSON in
            ["queue": key[0], "reason": key[1], "messages": .integer(group.messages), "exists": group.exists]
        }
    }

    package var table: String {
        var table = TextTable(["origin", "reason", "messages", "note"])
        for origin in origins {
            let queue = origin["queue"]?.string
            let note = queue == nil ? "not dead letters" : origin["exists"] == true ? "" : "the queue no longer exists"
            table.append([queue ?? "-", origin["reason"]?.string ?? "-", origin["messages"]?.text ?? "", note])
        }
        return table.text
    }
}
