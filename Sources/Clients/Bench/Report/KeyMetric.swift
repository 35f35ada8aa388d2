import ManagementFormat

/// A headline metric at the top of a report, on the page and in the terminal.
package struct KeyMetric: Sendable {
    package let label: String
    package let value: String
    /// A few words on how the value was obtained.
    package let note: String
    /// Whether this metric made the run fail.
    let isBad: Bool
    /// Replaces `value` when several runs are compared.
    private(set) var values: [(run: String, value: String)] = []

    package init(_ label: String, values: [(run: String, value: String)]) {
        self.init(label, "", note: "")
        self.values = values
    }

    package init(_ label: String, _ value: String, note: String, isBad: Bool = false) {
        self.label = label
        self.value = value
        self.note = note
        self.isBad = isBad
    }

    /// The time for which a queue gave no confirm or no delivery to the clients of healthy nodes.
    package static func failoverTime(_ value: String, note: String, isBad: Bool = false) -> KeyMetric {
        KeyMetric("Failover time", value, note: note, isBad: isBad)
    }

    /// The longest time that any client waited for a confirm or a delivery, even on a failed node.
    package static func longestWait(_ value: String, note: String, isBad: Bool = false) -> KeyMetric {
        KeyMetric("Longest client wait", value, note: note, isBad: isBad)
    }

    /// - Parameter count: nil if the messages could not be checked.
    package static func messagesLost(_ count: UInt64?, note: String) -> KeyMetric {
        KeyMetric("Messages lost", count?.withCommas ?? "unknown", note: note, isBad: count != 0)
    }
}

extension [KeyMetric] {
    package var text: String { TerminalText.table(map { [$0.label, $0.value, $0.note] }, labels: 3) }
}
