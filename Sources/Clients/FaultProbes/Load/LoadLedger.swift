import Bench
package import Primitives

/// What a checked load has seen so far.
package struct LoadTotals: Codable, Equatable, Sendable {
    package var confirmed: UInt64 = 0
    /// Each message counts once.
    package var delivered: UInt64 = 0
    /// Confirmed, and neither delivered nor given up as lost.
    package var pending: UInt64 = 0
    package var lost: UInt64 = 0
    /// Further deliveries of a message, which AMQP allows after a lost connection.
    package var repeated: UInt64 = 0
    /// The longest time that a message has waited for its confirm, in microseconds.
    package var longestWait: UInt64 = 0
    /// The same for the last two or three seconds.
    package var recentWait: UInt64 = 0
    /// Nil once the load has stopped, and for the load of an earlier release.
    package var gaps: ConfirmGaps?
    /// The kind of build of the node that the publisher used last.
    package var serverBuild: String?
    /// Nil for the load of an earlier release.
    package var position: Position?
    /// The ports of the nodes to which the clients are connected.
    package var publisherPort: Int?
    package var consumerPort: Int?

    /// How far the account has come, in the numbers of the messages.
    package struct Position: Codable, Equatable, Sendable {
        package var newestConfirmed: UInt64
        /// No message up to this one is pending.
        package var checkedThrough: UInt64
        /// The pending messages that a later one has overtaken.
        package var overdue: UInt64
    }

    /// Whether all messages that were confirmed at an earlier time have been delivered or lost.
    package func accounts(for earlier: LoadTotals) -> Bool {
        guard let position, let before = earlier.position else { return pending == 0 }
        return position.checkedThrough >= before.newestConfirmed
    }

    package init() {}
}

/// Accounts for the numbered messages of one publisher. It keeps only those that are still on their way.
package struct LoadLedger {
    /// A message that a later one has overtaken is lost, unless a previous connection of the consumer may hold it. It
    /// then counts as lost after this many later ones. At the load's rate that takes longer than a queue keeps a
    /// message for a consumer on a silent node.
    package static let lossDistance: UInt64 = 18_000

    /// What another process needs to continue the account.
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
    private var distance = LoadLedger.lossDistance
    /// The number of messages on their way at which the publisher has to wait.
    private var limit = 50_000
    private var open: [UInt64: Message] = [:]
    private var counts = LoadTotals()
    private var newestDelivered: UInt64 = 0
    package private(set) var newestConfirmed: UInt64 = 0
    /// The next message at the time when the consumer last lost its connection.
    private var lastDisconnection: UInt64?
    /// The longest wait in each of the last three seconds, the present one last.
    private var recentWaits: [UInt64] = [0, 0, 0]
    private var second: UInt64 = 0
    private var next: UInt64 = 1

    /// How long a broker may keep messages for a consumer whose connection is lost.
    static let holdTime = Interval.seconds(90)

    package init() {}

    package init(rate: Double, backlog: Int) {
        distance = max(distance, UInt64(rate * Self.holdTime.inSeconds))
        limit = 3 * Int(distance) + backlog
    }

    /// The time since the checkpoint does not count as a wait.
    package init(_ checkpoint: Checkpoint, at now: Instant) {
        (counts, newestDelivered, next) = (checkpoint.counts, checkpoint.newestDelivered, checkpoint.next)
        (newestConfirmed, lastDisconnection) = (next - 1, next)
        for number in checkpoint.unconfirmed.union(checkpoint.undelivered) {
            open[number] = Message(
                sentAt: now, successor: checkpoint.unconfirmed.contains(number) ? nil : next,
                isDelivered: !checkpoint.undelivered.contains(number))
        }
    }

    package var checkpoint: Checkpoint {
        Checkpoint(
            counts: counts, unconfirmed: Set(unconfirmed), undelivered: Set(open.filter { !$0.value.isDelivered }.keys),
            newestDelivered: newestDelivered, next: next)
    }

    package var unconfirmed: [UInt64] { open.filter { !$0.value.isConfirmed }.keys.sorted() }
    package var hasCapacity: Bool { open.count < limit }
    package func wasSent(_ number: UInt64) -> Bool { number < next }
    var sent: UInt64 { next - 1 }
    package var isSettled: Bool { open.isEmpty }

    /// Returns the number of a new message.
    package mutating func send(at now: Instant) -> UInt64 {
        open[next] = Message(sentAt: now)
        next += 1
        return next - 1
    }

    /// - Returns: how long the message has waited, unless it was confirmed before.
    @discardableResult
    package mutating func confirm(_ number: UInt64, at now: Instant) -> Interval? {
        guard var message = open[number], !message.isConfirmed else { return nil }
        message.successor = next
        newestConfirmed = max(newestConfirmed, number)
        counts.confirmed += 1
        noteWait(now - message.sentAt, at: now)
        open[number] = message.isDelivered ? nil : message
        return now - message.sentAt
    }

    package mutating func deliver(_ number: UInt64) {
        guard var message = open[number], !message.isDelivered else {
            counts.repeated += 1
            return
        }
        message.isDelivered = true
        counts.delivered += 1
        newestDelivered = max(newestDelivered, number)
        open[number] = message.isConfirmed ? nil : message
    }

    package mutating func noteDisconnectedConsumer() { lastDisconnection = next }

    /// The broker has had `holdTime` to return the messages of the consumer's lost connections.
    package mutating func noteReturnedMessages() { lastDisconnection = nil }

    private mutating func noteWait(_ wait: Interval, at now: Instant) {
        let present = now.nanoseconds / 1_000_000_000
        for _ in 0..<min(present - min(present, second), 3) { recentWaits = recentWaits.dropFirst() + [0] }
        second = max(second, present)
        recentWaits[2] = max(recentWaits[2], wait.nanoseconds / 1_000)
        counts.longestWait = max(counts.longestWait, recentWaits[2])
    }

    /// A message that has no confirm yet counts with the time that it has waited so far.
    package mutating func totals(at now: Instant) -> LoadTotals {
        let oldest = open.values.filter { !$0.isConfirmed }.map(\.sentAt).min()
        noteWait(oldest.map { now - $0 } ?? .zero, at: now)
        var totals = counts
        var position = LoadTotals.Position(
            newestConfirmed: newestConfirmed, checkedThrough: newestConfirmed, overdue: 0)
        // A lost message is remembered in case it turns up, but must not stop the load.
        let forgetsLost = !hasCapacity
        for (number, message) in open {
            guard let successor = message.successor else { continue }
            let isOvertaken = successor <= newestDelivered
            let mayBeHeld =
                lastDisconnection.map { min($0, number) + distance > newestDelivered } ?? false
            if isOvertaken && !mayBeHeld {
                totals.lost += 1
                if forgetsLost { (open[number], counts.lost) = (nil, counts.lost + 1) }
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
