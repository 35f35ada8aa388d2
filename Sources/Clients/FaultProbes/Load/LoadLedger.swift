import Bench
package import Primitives

/// The counters of a ``CheckedLoad``.
package struct LoadTotals: Codable, Equatable, Sendable {
    package var confirmed: UInt64 = 0
    /// Each message counts once.
    package var delivered: UInt64 = 0
    /// Confirmed messages that are neither delivered nor counted as lost.
    package var pending: UInt64 = 0
    package var lost: UInt64 = 0
    /// Duplicate deliveries, which AMQP allows after a lost connection.
    package var repeated: UInt64 = 0
    /// The longest time that a message has waited for its confirm, in microseconds.
    package var longestWait: UInt64 = 0
    /// Like `longestWait`, for the last two or three seconds.
    package var recentWait: UInt64 = 0
    /// Nil once the load has stopped, and for the load of an earlier release.
    package var gaps: ConfirmGaps?
    /// The build type of the node that the publisher used last.
    package var serverBuild: String?
    /// Nil for the load of an earlier release.
    package var position: Position?
    package var publisherPort: Int?
    package var consumerPort: Int?

    /// The progress of the check, in message numbers.
    package struct Position: Codable, Equatable, Sendable {
        package var newestConfirmed: UInt64
        /// No message up to this one is pending.
        package var checkedThrough: UInt64
        /// The number of pending messages for which a later message has already been delivered.
        package var overdue: UInt64
    }

    /// Whether all messages that were confirmed at an earlier time have been delivered or lost.
    package func accounts(for earlier: LoadTotals) -> Bool {
        guard let position, let before = earlier.position else { return pending == 0 }
        return position.checkedThrough >= before.newestConfirmed
    }

    package init() {}
}

/// Tracks the numbered messages of one publisher. It stores only those that are unconfirmed or undelivered.
package struct LoadLedger {
    /// An undelivered message is lost as soon as a later one is delivered, unless an earlier connection of the consumer
    /// may still hold it. In that case it is lost after this many later messages. At the load's rate, those take longer
    /// than a queue needs to requeue the messages of a consumer on an unreachable node.
    package static let lossDistance: UInt64 = 18_000

    /// The state that another process needs to continue the ledger.
    package struct Checkpoint: Codable, Sendable {
        fileprivate let counts: LoadTotals
        fileprivate let unconfirmed: Set<UInt64>
        fileprivate let undelivered: Set<UInt64>
        fileprivate let newestDelivered: UInt64
        fileprivate let next: UInt64
    }

    private struct Message {
        let sentAt: Instant
        /// The first message that was sent after this one's confirm, and so is behind it in the queue.
        var successor: UInt64?
        var isDelivered = false

        var isConfirmed: Bool { successor != nil }
    }

    /// `lossDistance`, unless the load is faster than usual.
    private var effectiveLossDistance = LoadLedger.lossDistance
    /// The number of outstanding messages at which the publisher has to wait.
    private var limit = 50_000
    private var outstanding: [UInt64: Message] = [:]
    private var counts = LoadTotals()
    private var newestDelivered: UInt64 = 0
    package private(set) var newestConfirmed: UInt64 = 0
    /// The value of `next` when the consumer last lost its connection.
    private var lastDisconnection: UInt64?
    /// The longest wait in each of the last three seconds, oldest first.
    private var recentWaits: [UInt64] = [0, 0, 0]
    private var second: UInt64 = 0
    private var next: UInt64 = 1

    /// How long a broker may keep messages for a consumer whose connection is lost.
    static let holdTime = Interval.seconds(90)

    package init() {}

    package init(rate: Double, backlog: Int) {
        effectiveLossDistance = max(effectiveLossDistance, UInt64(rate * Self.holdTime.inSeconds))
        limit = 3 * Int(effectiveLossDistance) + backlog
    }

    /// The time since the checkpoint does not count as a wait.
    package init(_ checkpoint: Checkpoint, at now: Instant) {
        (counts, newestDelivered, next) = (checkpoint.counts, checkpoint.newestDelivered, checkpoint.next)
        (newestConfirmed, lastDisconnection) = (next - 1, next)
        for number in checkpoint.unconfirmed.union(checkpoint.undelivered) {
            outstanding[number] = Message(
                sentAt: now, successor: checkpoint.unconfirmed.contains(number) ? nil : next,
                isDelivered: !checkpoint.undelivered.contains(number))
        }
    }

    package var checkpoint: Checkpoint {
        Checkpoint(
            counts: counts, unconfirmed: Set(unconfirmed),
            undelivered: Set(outstanding.filter { !$0.value.isDelivered }.keys),
            newestDelivered: newestDelivered, next: next)
    }

    package var unconfirmed: [UInt64] { outstanding.filter { !$0.value.isConfirmed }.keys.sorted() }
    package var hasCapacity: Bool { outstanding.count < limit }
    package func wasSent(_ number: UInt64) -> Bool { number < next }
    var sent: UInt64 { next - 1 }
    package var isSettled: Bool { outstanding.isEmpty }

    package mutating func send(at now: Instant) -> UInt64 {
        outstanding[next] = Message(sentAt: now)
        next += 1
        return next - 1
    }

    /// - Returns: how long the message has waited, unless it was confirmed before.
    @discardableResult
    package mutating func confirm(_ number: UInt64, at now: Instant) -> Interval? {
        guard var message = outstanding[number], !message.isConfirmed else { return nil }
        message.successor = next
        newestConfirmed = max(newestConfirmed, number)
        counts.confirmed += 1
        recordWait(now - message.sentAt, at: now)
        outstanding[number] = message.isDelivered ? nil : message
        return now - message.sentAt
    }

    package mutating func deliver(_ number: UInt64) {
        guard var message = outstanding[number], !message.isDelivered else {
            counts.repeated += 1
            return
        }
        message.isDelivered = true
        counts.delivered += 1
        newestDelivered = max(newestDelivered, number)
        outstanding[number] = message.isConfirmed ? nil : message
    }

    package mutating func noteDisconnectedConsumer() { lastDisconnection = next }

    /// Call when `holdTime` has passed since the last lost connection, so the broker has requeued its messages.
    package mutating func noteReturnedMessages() { lastDisconnection = nil }

    private mutating func recordWait(_ wait: Interval, at now: Instant) {
        let currentSecond = now.nanoseconds / 1_000_000_000
        for _ in 0..<min(currentSecond - min(currentSecond, second), 3) { recentWaits = recentWaits.dropFirst() + [0] }
        second = max(second, currentSecond)
        recentWaits[2] = max(recentWaits[2], wait.nanoseconds / 1_000)
        counts.longestWait = max(counts.longestWait, recentWaits[2])
    }

    /// Returns the totals. An unconfirmed message counts with its wait so far.
    package mutating func totals(at now: Instant) -> LoadTotals {
        let oldest = outstanding.values.filter { !$0.isConfirmed }.map(\.sentAt).min()
        recordWait(oldest.map { now - $0 } ?? .zero, at: now)
        var totals = counts
        var position = LoadTotals.Position(
            newestConfirmed: newestConfirmed, checkedThrough: newestConfirmed, overdue: 0)
        // Keep lost messages in case they still arrive, unless they fill the ledger and would block the publisher.
        let forgetsLost = !hasCapacity
        for (number, message) in outstanding {
            guard let successor = message.successor else { continue }
            let isOvertaken = successor <= newestDelivered
            let mayBeHeld = lastDisconnection.map { min($0, number) + effectiveLossDistance > newestDelivered } ?? false
            if isOvertaken && !mayBeHeld {
                totals.lost += 1
                if forgetsLost { (outstanding[number], counts.lost) = (nil, counts.lost + 1) }
                continue
            }
            totals.pending += 1
            position.checkedThrough = min(position.checkedThrough, number - 1)
            if isOvertaken { position.overdue += 1 }
        }
        totals.position = position
        totals.recentWait = recentWaits.max() ?? 0
        return totals
    }
}
