import ManagementFormat

/// A breakdown of what happened to the messages of a run, as totals that are each the sum of their parts.
package struct MessageAccount: Sendable {
    package enum Role: String, Sendable {
        /// The sum of the parts that follow it.
        case total
        /// A part of the preceding total.
        case part
        /// A count that belongs to no sum.
        case other
    }

    package struct Line: Sendable {
        package let label: String
        package let count: UInt64
        package let role: Role
        /// A count above zero means that the broker broke a guarantee.
        package let isViolation: Bool

        package init(_ label: String, _ count: UInt64, role: Role = .part, isViolation: Bool = false) {
            self.label = label
            self.count = count
            self.role = role
            self.isViolation = isViolation
        }
    }

    /// In the order in which they are shown.
    package private(set) var lines: [Line] = []

    package init() {}

    package init(_ counts: Integrity) {
        add("Messages published", counts.sent, [Line("confirmed", counts.confirmed)], rest: "not confirmed")
        let missing = counts.lost + counts.unchecked + counts.removed
        add(
            "Outcomes", counts.sent,
            [
                Line("delivered at least once", min(counts.sent - min(counts.sent, missing), counts.firstDeliveries)),
                Line("lost", counts.lost, isViolation: true), Line("not checked", counts.unchecked),
                Line("dead-lettered", counts.removed),
            ], rest: "not delivered, and no delivery was owed")
        add(
            "Deliveries", counts.deliveries,
            [
                Line("first deliveries", counts.firstDeliveries),
                Line("flagged redeliveries", counts.duplicatesFlagged),
                Line("copies of resent messages", counts.duplicatesUnflagged - counts.duplicatesUnexplained),
                Line("unexplained duplicates", counts.duplicatesUnexplained, isViolation: true),
            ])
        add("Resends by the publisher", counts.resent)
        addChecks(counts)
    }

    /// Adds a total and its parts. The part named `rest` is the remainder.
    package mutating func add(_ label: String, _ total: UInt64, _ parts: [Line], rest: String? = nil) {
        lines += [Line(label, total, role: .total)] + parts
        if let rest { lines.append(Line(rest, total - min(total, parts.reduce(0) { $0 + $1.count }))) }
    }

    package mutating func add(_ label: String, _ count: UInt64, isViolation: Bool = false) {
        lines.append(Line(label, count, role: .other, isViolation: isViolation))
    }

    private mutating func addChecks(_ counts: Integrity) {
        add("Delivered out of order", counts.reordered, isViolation: true)
        add("Corrupt bodies", counts.corrupt, isViolation: true)
        guard let offsets = counts.offsets else { return }
        add("Reads by all stream readers", offsets.reads)
        add("Offsets skipped after they expired", offsets.expired)
        add("Gaps in offsets", offsets.gaps, isViolation: true)
        add("Repeated offsets", offsets.repeats, isViolation: true)
        add("Different messages at one offset", offsets.mismatches, isViolation: true)
    }

    /// Each total as an equation, without the parts that are zero: `Deliveries: 12 = 10 first deliveries + …`.
    package var text: String {
        var sentences: [String] = []
        for (number, line) in lines.enumerated() where line.role != .part {
            let parts = lines[(number + 1)...].prefix { $0.role == .part }.filter { $0.count > 0 }
            guard line.role == .total || line.count > 0 else { continue }
            let sum = parts.map { "\($0.count.withCommas) \($0.label)" }.joined(separator: " + ")
            let detail = parts.count > 1 ? " = " + sum : parts.first.map { ", all " + $0.label } ?? ""
            sentences.append("\(line.label): \(line.count.withCommas)" + detail)
        }
        return sentences.map { TerminalText.wrap($0, indent: 2) }.joined(separator: "\n")
    }
}
