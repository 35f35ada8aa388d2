/// The deliveries of a channel that were requeued while the client could still acknowledge them in a transaction: after
/// a timeout, when their AMQP 1.0 link ended, or because their node was silent. Such a transaction must not
/// commit, because another consumer gets the same message.
struct RevokedDeliveries {
    /// At this many ranges, the older half is forgotten.
    private static let rangeLimit = 4_096

    private var tags = TagSet()
    /// Revoked tags up to this one may have been forgotten.
    private var forgottenThrough: UInt64 = 0
    /// Increases whenever settlements in flight may have come too late.
    var lateSettlements = 0

    var isEmpty: Bool { tags.isEmpty }

    mutating func insert(_ revoked: some Sequence<UInt64>) {
        for tag in revoked {
            tags.insert(tag...tag)
            guard tags.ranges.count >= RevokedDeliveries.rangeLimit else { continue }
            let count = RevokedDeliveries.rangeLimit / 2
            forgottenThrough = max(forgottenThrough, tags.ranges[count - 1].upperBound)
            tags.removeFirstRanges(count)
        }
    }

    /// Whether a delivery in the range was revoked. A forgotten tag counts as revoked unless the client still has it.
    func overlaps(_ range: ClosedRange<UInt64>, in unacked: UnackedRing) -> Bool {
        if tags.overlaps(range) { return true }
        guard range.lowerBound <= forgottenThrough else { return false }
        return !(range.lowerBound...min(range.upperBound, forgottenThrough)).allSatisfy { unacked.isLive($0) }
    }
}
