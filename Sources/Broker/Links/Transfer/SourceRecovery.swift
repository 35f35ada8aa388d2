import Primitives

/// Keeps a link with a stalled target or an unstable connection from using up its source's delivery limit.
///
/// A source that ends the link's consumer, for example after a consumer timeout, may count a failed delivery for every
/// message that it requeues. The link then keeps the oldest of them, and takes nothing until the target has confirmed
/// it. It takes the others one at a time, so a further stall counts only against a message that the link keeps.
///
/// A connection that keeps failing counts against the whole prefetch each time, even if the target is fast. After a
/// failure in the middle of redeliveries, the link therefore takes the rest of them one at a time too.
struct SourceRecovery {
    /// A message that has waited this long shows that the target is slow, even if it refuses nothing.
    private static let stallTime = Interval.seconds(1)

    private var remainingSingleDeliveries = 0
    /// Like `remainingSingleDeliveries`, after a failure in the middle of redeliveries. A first delivery resets it.
    private var remainingRedeliveries = 0
    private var isRedelivering = false
    /// Whether the current consumer has a fixed prefetch count of 1 because of `takesOneAtATime`.
    private var isConsumerLimited = false

    private var takesOneAtATime: Bool { remainingSingleDeliveries > 0 || remainingRedeliveries > 0 }

    /// Empties the window after the source has failed, except for the messages that the link must still forward.
    ///
    /// - Parameters:
    ///   - isTargetStalled: whether the target is known to take no messages.
    ///   - unread: how many more messages the source may have sent.
    ///   - prefetch: the most messages that the source can have requeued.
    mutating func sourceFailed(
        _ window: inout TransferWindow, isTargetStalled: Bool, unread: Int, prefetch: UInt16, at now: Instant
    ) {
        guard let oldest = window.firstUnconfirmed,
            isTargetStalled || remainingSingleDeliveries > 0 || oldest.isKept
                || now - oldest.receivedAt >= SourceRecovery.stallTime
        else {
            if isRedelivering && !takesOneAtATime { remainingRedeliveries = Int(prefetch) }
            return window.resetSource()
        }
        if !oldest.isKept { remainingSingleDeliveries += window.count + unread }
        window.resetSourceKeepingAtRisk()
    }

    mutating func received(_ messages: [LinkMessage]) {
        isRedelivering = messages.last?.isRedelivered ?? isRedelivering
        remainingSingleDeliveries = max(0, remainingSingleDeliveries - messages.count)
        remainingRedeliveries = isRedelivering ? max(0, remainingRedeliveries - messages.count) : 0
    }

    /// Returns whether the new consumer must be replaced later, because its prefetch count of 1 cannot be changed.
    mutating func beginConsumer(_ control: LinkFlowControl.Control) -> Bool {
        isConsumerLimited = takesOneAtATime && control == .fixedPrefetch
        return isConsumerLimited
    }

    func limit(prefetch: UInt16) -> UInt16 { takesOneAtATime ? min(prefetch, 1) : prefetch }

    var isConsumerOutdated: Bool { isConsumerLimited && !takesOneAtATime }
}
