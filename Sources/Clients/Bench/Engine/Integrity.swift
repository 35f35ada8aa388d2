package import ManagementFormat

/// The message counts of a measurement, including losses, duplicates and reorderings.
package struct Integrity: Codable, Sendable {
    /// The number of distinct messages sent.
    package var sent: UInt64 = 0
    /// Sends beyond the first of each message.
    package var resent: UInt64 = 0
    package var confirmed: UInt64 = 0
    package var unconfirmed: UInt64 = 0
    package var deliveries: UInt64 = 0
    /// Messages confirmed and never delivered: the broker lost them.
    package var lost: UInt64 = 0
    package var firstLost: UInt64?
    /// Confirmed messages that were not delivered, but that the broker may still have.
    package var unchecked: UInt64 = 0
    /// Confirmed messages that were dead-lettered, as a policy of the broker asked.
    package var removed: UInt64 = 0
    package var duplicatesFlagged: UInt64 = 0
    /// Duplicates without the redelivered flag. The publisher's resends may explain some of them.
    package var duplicatesUnflagged: UInt64 = 0
    /// Repeated deliveries of one send without the flag, which the broker must have duplicated.
    package var duplicatesUnexplained: UInt64 = 0
    /// Unflagged first deliveries that arrived after a later message.
    package var reordered: UInt64 = 0
    /// Out-of-order first deliveries with the redelivered flag, which AMQP allows.
    package var reorderedFlagged: UInt64 = 0
    /// Bodies that differ from what was sent.
    package var corrupt: UInt64 = 0
    /// Intact messages that do not belong in the queue that delivered them.
    package var foreign: UInt64 = 0
    /// The offset checks; nil without streams. The counts above include each offset of a stream only once.
    package var offsets: OffsetFindings?

    package init() {}

    package var isClean: Bool {
        lost + duplicatesUnexplained + reordered + corrupt + foreign == 0 && offsets?.isClean != false
    }

    /// Nil if no loss was seen, but not all messages could be checked.
    package var knownLosses: UInt64? { lost == 0 && unchecked > 0 ? nil : lost }

    /// Messages that were delivered at least once.
    package var firstDeliveries: UInt64 { deliveries - min(deliveries, duplicatesFlagged + duplicatesUnflagged) }

    /// The broken guarantees as noun phrases, such as `2 lost messages`.
    package var violations: [String] {
        let counts = [
            (lost, "lost message"), (duplicatesUnexplained, "unexplained duplicate"), (reordered, "reordered message"),
            (corrupt, "corrupt message"), (foreign, "misrouted message"),
        ]
        return counts.filter { $0.0 > 0 }.map { $0.0.counted($0.1) } + (offsets?.violations ?? [])
    }

    /// `lost L, duplicates D, reordered R`, followed by any other failed check.
    package var verdict: String {
        var text =
            "lost \(knownLosses.map(String.init) ?? "unknown"), duplicates \(duplicatesUnexplained), "
            + "reordered \(reordered)"
        for check in offsets?.checks ?? [] { text += ", \(check.name) \(check.count)" }
        if corrupt > 0 { text += ", corrupt \(corrupt)" }
        if unconfirmed > 0 { text += ", unconfirmed \(unconfirmed)" }
        return text
    }

    package static func + (a: Integrity, b: Integrity) -> Integrity {
        var sum = a
        sum.sent += b.sent
        sum.resent += b.resent
        sum.confirmed += b.confirmed
        sum.unconfirmed += b.unconfirmed
        sum.deliveries += b.deliveries
        sum.lost += b.lost
        sum.unchecked += b.unchecked
        sum.removed += b.removed
        sum.firstLost = a.firstLost ?? b.firstLost
        sum.duplicatesFlagged += b.duplicatesFlagged
        sum.duplicatesUnflagged += b.duplicatesUnflagged
        sum.duplicatesUnexplained += b.duplicatesUnexplained
        sum.reordered += b.reordered
        sum.reorderedFlagged += b.reorderedFlagged
        sum.corrupt += b.corrupt
        sum.foreign += b.foreign
        sum.offsets = OffsetFindings.sum([a.offsets, b.offsets].compactMap(\.self))
        return sum
    }

    package var json: JSON {
        [
            "sent": .count(sent), "resent": .count(resent), "confirmed": .count(confirmed),
            "unconfirmed": .count(unconfirmed), "deliveries": .count(deliveries), "lost": .count(lost),
            "unchecked": .count(unchecked), "first_lost": .count(firstLost),
            "duplicates_flagged": .count(duplicatesFlagged),
            "duplicates_unflagged": .count(duplicatesUnflagged),
            "duplicates_unexplained": .count(duplicatesUnexplained), "reordered": .count(reordered),
            "reordered_flagged": .count(reorderedFlagged), "corrupt": .count(corrupt),
            "foreign": .count(foreign), "offsets": offsets?.json ?? .null, "clean": .bool(isClean),
        ]
    }
}
