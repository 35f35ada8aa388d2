/// Compares one publisher's confirmed messages with the deliveries.
package struct Reconciliation: Sendable {
    package var publishes: PublishLog
    package var deliveries: DeliveryLog

    package init(publishes: PublishLog = PublishLog(), deliveries: DeliveryLog = DeliveryLog()) {
        self.publishes = publishes
        self.deliveries = deliveries
    }

    /// - Parameter withoutConfirms: confirms were off, so every sent message is expected to arrive.
    package func integrity(withoutConfirms: Bool = false) -> Integrity {
        var counts = Integrity()
        counts.sent = publishes.count
        counts.resent = publishes.resends
        counts.confirmed = publishes.confirmed.count
        counts.unconfirmed = withoutConfirms ? 0 : publishes.unconfirmedCount
        counts.deliveries = deliveries.count
        countLosses(withoutConfirms: withoutConfirms, into: &counts)
        countDuplicates(into: &counts)
        counts.reordered =
            deliveries.lateOverflowCount + UInt64(deliveries.late.count { !publishes.wasResentOutOfOrder($0) })
        counts.reorderedFlagged = deliveries.lateFlagged
        return counts
    }

    private func countLosses(withoutConfirms: Bool, into counts: inout Integrity) {
        for word in 0..<Int((publishes.count + 63) >> 6) {
            var missing: UInt64
            if withoutConfirms {
                let rest = publishes.count - UInt64(word) << 6
                missing = rest >= 64 ? .max : (1 << rest) - 1
            } else {
                missing = word < publishes.confirmed.words.count ? publishes.confirmed.words[word] : 0
            }
            if word < deliveries.seen.words.count { missing &= ~deliveries.seen.words[word] }
            guard missing != 0 else { continue }
            counts.lost += UInt64(missing.nonzeroBitCount)
            if counts.firstLost == nil { counts.firstLost = UInt64(word) << 6 + UInt64(missing.trailingZeroBitCount) }
        }
    }

    private func countDuplicates(into counts: inout Integrity) {
        // The loop only computes sums, so the dictionary's order does not matter.
        for (sequence, repetitions) in deliveries.repeatedUnflagged {
            counts.duplicatesUnflagged += repetitions
            let delivered = 1 + repetitions
            let sends = publishes.sends(of: sequence)
            if delivered > sends { counts.duplicatesUnexplained += delivered - max(sends, 1) }
        }
        counts.duplicatesFlagged = deliveries.count - deliveries.seen.count - counts.duplicatesUnflagged
        // Deliveries of messages that were never sent are violations too.
        counts.duplicatesUnexplained += neverSentCount
    }

    /// Messages delivered under numbers that were never sent.
    private var neverSentCount: UInt64 {
        var neverSent: UInt64 = 0
        for word in Int(publishes.count >> 6)..<max(Int(publishes.count >> 6), deliveries.seen.words.count) {
            var bits = deliveries.seen.words[word]
            if word == Int(publishes.count >> 6) { bits &= ~((1 << (publishes.count & 63)) - 1) }
            neverSent += UInt64(bits.nonzeroBitCount)
        }
        return neverSent
    }
}
