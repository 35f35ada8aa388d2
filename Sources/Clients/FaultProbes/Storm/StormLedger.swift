package import Bench
package import Primitives

/// A pure record of the observations of a storm's clients, and the checks on them.
///
/// The unit is a send, identified by its publisher connection and its index there. A resend after a lost connection is
/// a new send, so it is not a duplicate. Each confirmed send must be delivered until it is acknowledged. Redeliveries
/// must be flagged. First deliveries must keep the order of their connection. A send must not be delivered after the
/// broker has processed its ack.
package struct StormLedger: Sendable {
    package struct Send: Hashable, Sendable {
        package var connection: UInt32
        package var sequence: UInt64

        package init(connection: UInt32, sequence: UInt64) {
            self.connection = connection
            self.sequence = sequence
        }
    }

    private struct Connection: Sendable {
        let publisher: Int
        let queue: Int
        let opened: Instant
        var reconciliation = Reconciliation()
        var acknowledged = BitSet()
        /// Sends whose ack the broker is known to have processed.
        var settled = BitSet()
    }

    private static let maximumNotes = 20

    private let run: UInt32
    private let start: Instant
    private var connections: [Connection] = []
    /// Indexed by queue.
    private var rules: [any StormRule]
    private var gaps: [GapMeter]
    private var lastConfirms: [Instant?]
    private var unackedByQueue: [UInt64]

    /// The number of sends that are confirmed and not acked yet.
    package var unackedCount: UInt64 { unackedByQueue.reduce(0, +) }
    package private(set) var deliveries: UInt64 = 0
    package private(set) var redeliveries: UInt64 = 0
    package private(set) var nacks: UInt64 = 0
    /// Deliveries after the broker had processed the ack.
    package private(set) var acksUndone: UInt64 = 0
    /// Bodies that match no send.
    package private(set) var corrupt: UInt64 = 0
    /// Messages of another run or queue.
    package private(set) var foreign: UInt64 = 0
    package private(set) var ruleViolations: UInt64 = 0
    /// Dead letters by reason, including duplicates.
    package private(set) var deadLetterCounts: [String: UInt64] = [:]
    /// The first violations, one line each.
    package private(set) var notes: [String] = []

    package init(run: UInt32, queues: Int, start: Instant) {
        self.init(run: run, rules: [any StormRule](repeating: PlainRule(), count: queues), start: start)
    }

    package init(run: UInt32, rules: [any StormRule], start: Instant) {
        self.run = run
        self.rules = rules
        let queues = rules.count
        self.start = start
        gaps = [GapMeter](repeating: GapMeter(), count: queues)
        lastConfirms = [Instant?](repeating: nil, count: queues)
        unackedByQueue = [UInt64](repeating: 0, count: queues)
    }

    // MARK: Publishers

    package mutating func open(publisher: Int, queue: Int, at now: Instant) -> UInt32 {
        connections.append(Connection(publisher: publisher, queue: queue, opened: now))
        return UInt32(connections.count - 1)
    }

    package mutating func send(on connection: UInt32, at now: Instant) -> MessageStamp {
        let sequence = connections[Int(connection)].reconciliation.publishes.publish()
        return MessageStamp(run: run, publisher: connection, sequence: sequence, time: now)
    }

    package mutating func confirm(_ send: Send, at now: Instant) {
        let index = Int(send.connection)
        guard connections[index].reconciliation.publishes.confirm(send.sequence) else { return }
        gaps[connections[index].queue].event(at: now)
        lastConfirms[connections[index].queue] = now
        if !connections[index].acknowledged.contains(send.sequence) { unackedByQueue[connections[index].queue] += 1 }
    }

    package mutating func refuse(_ send: Send) { nacks += 1 }

    // MARK: Consumers

    /// Records a delivery and returns the matching send, if any. `stamp` is nil for a corrupt body.
    package mutating func deliver(
        _ stamp: MessageStamp?, queue: Int, consumer: Int, redelivered: Bool, at now: Instant
    ) -> Send? {
        deliveries += 1
        if redelivered { redeliveries += 1 }
        guard let send = matchingSend(stamp, queue: queue, at: now) else { return nil }
        judge(send, consumer: consumer, redelivered: redelivered, at: now)
        let delivery = StormDelivery(send, consumer: consumer, redelivered: redelivered, time: now)
        recordRuleViolation(rules[queue].deliver(delivery), by: send, at: now)
        return send
    }

    /// Returns the send that matches a stamp, or counts the message as corrupt or foreign.
    private mutating func matchingSend(_ stamp: MessageStamp?, queue: Int, at now: Instant) -> Send? {
        guard let stamp else {
            corrupt += 1
            recordViolation("a corrupt body was delivered", at: now)
            return nil
        }
        let index = Int(stamp.publisher)
        guard stamp.run == run, index < connections.count, connections[index].queue == queue else {
            foreign += 1
            recordViolation("a message of another queue was delivered", at: now)
            return nil
        }
        let send = Send(connection: stamp.publisher, sequence: stamp.sequence)
        guard stamp.sequence < connections[index].reconciliation.publishes.count else {
            corrupt += 1
            recordViolation("delivered but never sent: \(name(send))", at: now)
            return nil
        }
        return send
    }

    private mutating func judge(_ send: Send, consumer: Int, redelivered: Bool, at now: Instant) {
        let index = Int(send.connection)
        let mayRepeat = rules[connections[index].queue].repeatsAfterAck(redelivered: redelivered)
        if !mayRepeat, connections[index].settled.contains(send.sequence) {
            acksUndone += 1
            recordViolation("delivered after its ack\(redelivered ? "" : ", unflagged"): \(name(send))", at: now)
        }
        let before = connections[index].reconciliation.deliveries.late.count
        if !redelivered && connections[index].reconciliation.deliveries.unflaggedDeliveries(of: send.sequence) > 0 {
            recordViolation("delivered again without the redelivered flag: \(name(send))", at: now)
        }
        _ = connections[index].reconciliation.deliveries.deliver(
            send.sequence, redelivered: redelivered, subscription: orderingGroup(of: send, consumer: consumer))
        if connections[index].reconciliation.deliveries.late.count > before {
            recordViolation("delivered out of order: \(name(send))", at: now)
        }
    }

    package mutating func acknowledge(_ send: Send) {
        let index = Int(send.connection)
        guard connections[index].acknowledged.insert(send.sequence) else { return }
        rules[connections[index].queue].acknowledge(send)
        if connections[index].reconciliation.publishes.confirmed.contains(send.sequence) {
            unackedByQueue[connections[index].queue] -= 1
        }
    }

    /// Marks up to `count` confirmed sends to a stream as acknowledged, because that many offsets expired unread.
    package mutating func expire(_ count: UInt64, queue: Int) {
        var rest = count
        for (number, connection) in connections.enumerated() where connection.queue == queue {
            let publishes = connection.reconciliation.publishes
            for sequence in 0..<publishes.count where rest > 0 {
                guard publishes.confirmed.contains(sequence), !connection.acknowledged.contains(sequence) else {
                    continue
                }
                acknowledge(Send(connection: UInt32(number), sequence: sequence))
                rest -= 1
            }
        }
    }

    /// Records that the broker has processed the ack of a send.
    package mutating func settle(_ send: Send) { _ = connections[Int(send.connection)].settled.insert(send.sequence) }

    /// Returns the group within which order is checked. Each priority or key has its own; moved messages have none.
    private func orderingGroup(of send: Send, consumer: Int) -> Int {
        let rule = rules[connections[Int(send.connection)].queue]
        if rule is TransactionRule { return Int(send.sequence) }
        if rule is GroupRule { return GroupRule.key(of: send) }
        let hasPriorities = rule is PriorityRule
        return consumer * PriorityRule.priorities.count + (hasPriorities ? PriorityRule.level(of: send) : 0)
    }

    // MARK: Rules

    /// Records a dead letter, which completes its message like an ack.
    ///
    /// - Parameters:
    ///   - queue: the index of the source queue; nil if it is not one of the storm's.
    ///   - reason: from `x-death`.
    package mutating func recordDeadLetter(_ stamp: MessageStamp?, queue: Int?, reason: String, at now: Instant) {
        deadLetterCounts[reason, default: 0] += 1
        guard let queue else {
            foreign += 1
            return recordViolation("a dead letter came from an unknown queue", at: now)
        }
        guard let send = matchingSend(stamp, queue: queue, at: now), let stamp else { return }
        if connections[Int(send.connection)].settled.contains(send.sequence) {
            acksUndone += 1
            recordViolation("dead-lettered (\(reason)) after its ack: \(name(send))", at: now)
        }
        let deadLetter = StormDeadLetter(send, reason: reason, age: now - stamp.time)
        recordRuleViolation(rules[queue].recordDeadLetter(deadLetter), by: send, at: now)
        acknowledge(send)
    }

    package mutating func measure(_ length: UInt64, queue: Int, at now: Instant) {
        guard let violation = rules[queue].measure(length) else { return }
        ruleViolations += 1
        recordViolation("queue \(queue): \(violation)", at: now)
    }

    package mutating func lost(consumer: Int, queue: Int) { rules[queue].lost(consumer: consumer) }

    /// From now on, nothing is published to the queue and one consumer drains it.
    package mutating func beginDrain(queue: Int, at now: Instant) { rules[queue].beginDrain(at: now) }

    private mutating func recordRuleViolation(_ violation: String?, by send: Send, at now: Instant) {
        guard let violation else { return }
        ruleViolations += 1
        recordViolation("\(violation): \(name(send))", at: now)
    }

    package mutating func runFinalChecks(at now: Instant) {
        for queue in rules.indices {
            guard let violation = rules[queue].judge(after: now - start) else { continue }
            ruleViolations += 1
            recordViolation("queue \(queue): \(violation)", at: now)
        }
    }

    // MARK: Results

    /// Returns the longest confirm gap of the round, and its queue.
    ///
    /// - Parameter now: an ongoing gap counts up to this time, and again when it ends. Nil if no more confirms are due.
    package mutating func endRound(at now: Instant?) -> (queue: Int, gap: GapMeter.Gap) {
        var longest = (queue: 0, gap: GapMeter.Gap())
        for queue in gaps.indices {
            var gap = gaps[queue].endPhase()
            if let now, let last = lastConfirms[queue], now - last > gap.length {
                gap.length = now - last
                gap.began = last
            }
            if gap.length > longest.gap.length { longest = (queue, gap) }
        }
        return longest
    }

    package var confirmed: UInt64 { connections.reduce(0) { $0 + $1.reconciliation.publishes.confirmed.count } }

    package func confirmed(in queue: Int) -> UInt64 {
        connections.reduce(0) { $0 + ($1.queue == queue ? $1.reconciliation.publishes.confirmed.count : 0) }
    }

    package func unackedCount(by queue: Int) -> UInt64 { unackedByQueue[queue] }

    package func isServed(since time: Instant) -> Bool { lastConfirms.allSatisfy { $0 ?? .zero > time } }

    /// The totals of all connections. A message that was requeued and never redelivered also counts as lost.
    package var integrity: Integrity {
        var sum = connections.reduce(Integrity()) { $0 + $1.reconciliation.integrity() }
        sum.lost = unackedCount
        sum.corrupt += corrupt
        sum.foreign += foreign
        return sum
    }

    /// The first sends that are confirmed and not acked, one line each.
    package var lostNames: [String] {
        var names: [String] = []
        for (index, connection) in connections.enumerated() {
            let publishes = connection.reconciliation.publishes
            guard publishes.confirmed.count > 0 else { continue }
            for sequence in 0..<publishes.count where names.count < Self.maximumNotes {
                guard publishes.confirmed.contains(sequence), !connection.acknowledged.contains(sequence) else {
                    continue
                }
                let wasSeen = connection.reconciliation.deliveries.seen.contains(sequence)
                let send = Send(connection: UInt32(index), sequence: sequence)
                names.append(
                    "confirmed but \(wasSeen ? "not redelivered after a requeue" : "never delivered"): \(name(send))")
            }
        }
        return names
    }

    private func name(_ send: Send) -> String {
        let connection = connections[Int(send.connection)]
        return """
            send \(send.sequence) of connection \(send.connection) (publisher \(connection.publisher), opened at \
            \((connection.opened - start).inSeconds.fixed(1)) s) to queue \(connection.queue)
            """
    }

    private mutating func recordViolation(_ violation: String, at now: Instant) {
        guard notes.count < Self.maximumNotes else { return }
        notes.append("\((now - start).inSeconds.fixed(2)) s: \(violation)")
    }
}
