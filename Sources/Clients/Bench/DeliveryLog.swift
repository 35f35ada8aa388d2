/// The deliveries of one publisher's messages, on any number of subscriptions.
package struct DeliveryLog: Sendable {
    /// Sequence numbers further than this above the highest seen are rejected, to bound memory.
    static let maximumJump: UInt64 = 1 << 24
    /// The maximum number of out-of-order messages that are recorded individually; the rest are only counted.
    static let maximumLate = 1 << 16

    /// Messages delivered at least once.
    package private(set) var seen = BitSet()
    private var seenUnflagged = BitSet()
    /// The number of unflagged duplicates, by sequence number; usually empty.
    package private(set) var repeatedUnflagged: [UInt64: UInt64] = [:]
    package private(set) var count: UInt64 = 0
    package private(set) var flaggedCount: UInt64 = 0
    /// Unflagged first deliveries that arrived after a later message on the same subscription.
    package private(set) var late: [UInt64] = []
    /// The number of such out-of-order deliveries that did not fit into `late`.
    package private(set) var lateOverflowCount: UInt64 = 0
    /// Out-of-order first deliveries with the redelivered flag. Requeued messages may arrive in any order.
    package private(set) var lateFlagged: UInt64 = 0
    /// For each subscription, one more than the highest sequence number among its first deliveries.
    private var nextSequenceBySubscription: [UInt64] = []
    private var nextSequence: UInt64 = 0

    package init() {}

    /// Records a delivery. Returns false if the sequence number is implausibly high.
    package mutating func deliver(_ sequence: UInt64, redelivered: Bool, subscription: Int = 0) -> Bool {
        guard sequence < nextSequence + Self.maximumJump else { return false }
        nextSequence = max(nextSequence, sequence + 1)
        count += 1
        if redelivered {
            flaggedCount += 1
        } else if !seenUnflagged.insert(sequence) {
            repeatedUnflagged[sequence, default: 0] += 1
        }
        guard seen.insert(sequence) else { return true }
        if subscription >= nextSequenceBySubscription.count {
            nextSequenceBySubscription.append(
                contentsOf: repeatElement(0, count: subscription + 1 - nextSequenceBySubscription.count))
        }
        if sequence >= nextSequenceBySubscription[subscription] {
            nextSequenceBySubscription[subscription] = sequence + 1
        } else if redelivered {
            lateFlagged += 1
        } else if late.count < Self.maximumLate {
            late.append(sequence)
        } else {
            lateOverflowCount += 1
        }
        return true
    }

    /// How often a message arrived without the redelivered flag.
    package func unflaggedDeliveries(of sequence: UInt64) -> UInt64 {
        seenUnflagged.contains(sequence) ? 1 + (repeatedUnflagged[sequence] ?? 0) : 0
    }
}
