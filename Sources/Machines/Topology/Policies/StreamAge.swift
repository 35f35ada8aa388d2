/// The ages of `max-age` and `x-stream-offset`, such as `90s` or `7D`.
package enum StreamAge {
    /// Parses digits followed by one of `Y`, `M`, `D`, `h`, `m` and `s`. As in RabbitMQ, a year has 365 days and a
    /// month 30. Returns nil for other text and for zero.
    package static func milliseconds(_ text: String) -> UInt64? {
        let day: UInt64 = 86_400
        let units: [Character: UInt64] = ["Y": 365 * day, "M": 30 * day, "D": day, "h": 3_600, "m": 60, "s": 1]
        let digits = text.dropLast()
        guard let unit = text.last.flatMap({ units[$0] }), digits.utf8.allSatisfy({ (48...57).contains($0) }),
            let count = UInt64(digits), count > 0
        else { return nil }
        // The bound keeps sums with a time from overflowing, and lies far beyond any real age.
        return min(count, (1 << 50) / unit) * unit * 1_000
    }
}

extension TopologyValue {
    var isAge: Bool { if case .string(let text) = self { StreamAge.milliseconds(text) != nil } else { false } }
}
