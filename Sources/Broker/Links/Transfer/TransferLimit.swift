/// Decides which deliveries a shovel with `src-delete-after` takes, and when it has taken enough.
package struct TransferLimit {
    private let rule: ShovelDefinition.DeleteAfter
    /// The messages that are still to be acknowledged; nil without a limit, and until the queue's length is known.
    package private(set) var remaining: UInt64?
    /// The messages that count towards the limit and are not acknowledged yet.
    private var unacknowledgedCount: UInt64 = 0
    /// A delivery was left at the source, so all later ones must be left too.
    package private(set) var isExceeded = false

    package init(_ rule: ShovelDefinition.DeleteAfter) {
        self.rule = rule
        if case .count(let count) = rule { remaining = count }
    }

    package var isQueueLengthLimit: Bool { rule == .queueLength }
    /// Whether the shovel needs no more deliveries. With `queue-length`, redeliveries may still come.
    package var isReached: Bool { isExceeded || (!isQueueLengthLimit && remaining == unacknowledgedCount) }

    /// Call this with the ready count when the source reconnects. Unacknowledged messages are then redelivered.
    /// A message whose acknowledgement was lost with the connection therefore counts twice.
    package mutating func sourceOpened(length: UInt32) {
        if isQueueLengthLimit && remaining == nil { remaining = UInt64(length) }
        unacknowledgedCount = 0
        isExceeded = false
    }

    /// Returns whether to forward a delivery. Redeliveries do not count towards a queue's length: another runner of the
    /// shovel may have held them when it was measured, and stopping early would leave messages behind.
    package mutating func admit(isRedelivered: Bool) -> Bool {
        guard let remaining else { return true }
        if isQueueLengthLimit && isRedelivered && !isExceeded { return true }
        if unacknowledgedCount == remaining { isExceeded = true }
        if !isExceeded { unacknowledgedCount += 1 }
        return !isExceeded
    }

    /// - Parameter firstDeliveries: how many of the acknowledged messages were first deliveries.
    package mutating func acknowledged(_ count: Int, firstDeliveries: Int) {
        guard let before = remaining else { return }
        let countedMessages = UInt64(isQueueLengthLimit ? firstDeliveries : count)
        remaining = before - countedMessages
        unacknowledgedCount -= countedMessages
    }
}
