public import Primitives

// The queue-wide delivery limits: the pause, the delivery rate and the number of unacknowledged messages.
extension QueueMachine {
    /// The end of a pause that lasts until the queue is resumed.
    public static let indefinitely = WallTime(milliseconds: MessageState.never)
    /// The minimum interval between ticks for a rate limit, in milliseconds, because each tick is a synced log entry.
    private static let minimumTickInterval: UInt64 = 10

    /// The end of the pause; nil unless the queue is paused.
    public var pausedUntil: WallTime? {
        rotation.throttle.pausedUntil == 0 ? nil : WallTime(milliseconds: rotation.throttle.pausedUntil)
    }

    /// Whether a pause or a limit may keep a ready message from a consumer that has credit.
    @inline(__always)
    var isLimited: Bool {
        rotation.throttle.pausedUntil != 0 || rules.limits.rate | rules.limits.maxUnacknowledged != 0
    }

    /// How many messages may be assigned now. Without limits, it is more than any queue can deliver at once.
    var deliveryAllowance: Int {
        rotation.throttle.pausedUntil != 0 ? 0 : min(rateAllowance, unacknowledgedAllowance, 1 << 48)
    }

    var rateAllowance: Int {
        rules.limits.queueRateLimit.map { rotation.throttle.bucket.tokens(at: time.milliseconds, $0) } ?? .max
    }

    var unacknowledgedAllowance: Int {
        let limit = Int(rules.limits.maxUnacknowledged)
        return limit == 0 ? .max : max(0, limit - (unsettledCount - deadLettersInFlight))
    }

    /// Decides, after an entry's deliveries, when the queue next needs a tick. An idle queue needs none.
    @inline(never)
    mutating func scheduleNextTick() {
        rotation.throttle.wakeAt = pausedUntil?.milliseconds ?? MessageState.never
        if backlog.ready.hasGroups {
            backlog.ready.groups.compact()
            rotation.throttle.wakeAt = min(rotation.throttle.wakeAt, backlog.ready.groups.nextCleanUp)
        }
        guard pausedUntil == nil, !backlog.ready.isEmpty, unacknowledgedAllowance > 0,
            hasEligibleConsumer,
            let groupDue = backlog.ready.hasDeliverable ? 0 : backlog.ready.groups.throttled.first?.key
        else { return }
        let due = max(groupDue, rules.limits.queueRateLimit.map { rotation.throttle.bucket.nextDue($0) } ?? 0)
        guard due > time.milliseconds else { return }
        let tickInterval = QueueMachine.minimumTickInterval
        rotation.throttle.wakeAt = min(rotation.throttle.wakeAt, (due + tickInterval - 1) / tickInterval * tickInterval)
    }
}
