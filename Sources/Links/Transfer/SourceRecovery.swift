import Primitives

/// Keeps a link with a stalled target from using up its source's delivery limit.
///
/// A source that ends the link's consumer, for example after a consumer timeout, may count a failed delivery for every
/// message that it takes back. The link then keeps the oldest of them, and takes nothing until the target has confirmed
/// it. It takes the others one at a time, so a further stall counts only against a message that the link keeps.
struct SourceRecovery {
    /// A message that has waited this long shows that the target is slow, even if it refuses nothing.
    private static let stallTime = Interval.seconds(1)

    /// How many more deliveries are taken one at a time.
    private var remaining = 0
    /// Whether the present consumer has a fixed prefetch count of 1 because of that.
    private var isConsumerLimited = false

    /// Empties the window after the source has failed, except for the messages that the link must still forward.
    ///
    /// - Parameters:
    ///   - isTargetStalled: whether the target is known to take no messages.
    ///   - unread: how many more messages the source may have sent.
    mutating func sourceFailed(
        _ window: inout TransferWindow, isTargetStalled: Bool, unread: Int, at now: Instant
    ) {
        guard let oldest = window.firstUnconfirmed,
            isTargetStalled || remaining > 0 || oldest.isKept || now - oldest.receivedAt >= SourceRecovery.stallTime
        else { return window.resetSource() }
        if !oldest.isKept { remaining += window.count + unread }
        window.resetSourceKeepingEndangered()
    }

    mutating func received(count: Int) { remaining = max(0, remaining - count) }

    /// Returns whether the new consumer must be replaced later, because its prefetch count of 1 cannot be changed.
    mutating func beginConsumer(_ control: LinkIntake.Control) -> Bool {
        isConsumerLimited = remaining > 0 && control == .fixedPrefetch
        return isConsumerLimited
    }

    func limit(prefetch: UInt16) -> UInt16 { remaining > 0 ? min(prefetch, 1) : prefetch }

    var isConsumerOutdated: Bool { isConsumerLimited && remaining == 0 }
}
