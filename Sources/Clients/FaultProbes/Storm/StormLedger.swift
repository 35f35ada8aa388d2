package import Bench
package import Primitives

/// All that a storm's clients observed, and the judgement on it: a pure record.
///
/// What is judged is the single send, known by its publisher connection and its index there. A message that a publisher
/// sends again, because its connection was lost before the confirm came, is another send, so the repetitions that this
/// explains are none here. A queue with manual acks keeps its promises when each confirmed send is delivered until it
/// is acked, none comes twice without saying so, first deliveries of one connection's sends come in order, and what was
/// acked for certain stays away.
package struct StormLedger: Sendable {
    /// A send of a publisher connection.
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
        /// Sends that a consumer acked.
        var acknowledged = BitSet()
        /// Those whose ack is certain.
        var settled = BitSet()
    }

    private static let maximumNotes = 20

    private let run: UInt32
    private let start: Instant
    private var connections: [Connection] = []
    /// By queue.
    private var rules: [any StormRule]
    private var gaps: [GapMeter]
    private var lastConfirms: [Instant?]

    /// Sends that are confirmed and not acked yet.
    package private(set) var owed: UInt64 = 0
    /// Deliveries of any kind.
    package private(set) var deliveries: UInt64 = 0
    /// Those with the redelivered flag.
    package private(set) var redeliveries: UInt64 = 0
    /// Sends that the broker refused.
    package private(set) var nacks: UInt64 = 0
    /// Deliveries of what had been acked for certain.
    package private(set) var undone: UInt64 = 0
    /// Bodies that nobody sent so.
    package private(set) var corrupt: UInt64 = 0
    /// Messages of another run or queue.
    package private(set) var foreign: UInt64 = 0
    /// What breaks the rule of its queue.
    package private(set) var breaches: UInt64 = 0
    /// Messages that came as dead letters, by reason; what came twice counts twice.
    package private(set) var letters: [String: UInt64] = [:]
    /// The first violations, one line each.
    package private(set) var notes: [String] = []

    /// A storm on so many queues, whose messages carry the number `run`.
    package init(run: UInt32, queues: Int, start: Instant) {
        self.init(run: run, rules: [any StormRule](repeating: PlainRule(), count: queues), start: start)
    }

    /// A storm on queues that each have a rule.
    package init(run: UInt32, rules: [any StormRule], start: Instant) {
        self.run = run
        self.rules = rules
        let queues = rules.count
        self.start = start
        gaps = [GapMeter](repeating: GapMeter(), count: queues)
        lastConfirms = [Instant?](repeating: nil, count: queues)
    }

    // MARK: Publishers

    /// A publisher opened a connection; its number comes back.
    package mutating func open(publisher: Int, queue: Int, at now: Instant) -> UInt32 {
        connections.append(Connection(publisher: publisher, queue: queue, opened: now))
        return UInt32(connections.count - 1)
    }

    /// The connection's next send.
    package mutating func send(on connection: UInt32, at now: Instant) -> MessageStamp {
        let sequence = connections[Int(connection)].reconciliation.publishes.publish()
        return MessageStamp(run: run, publisher: connection, sequence: sequence, time: now)
    }

    package mutating func confirm(_ send: Send, at now: Instant) {
        let index = Int(send.connection)
        guard connections[index].reconciliation.publishes.confirm(send.sequence) else { return }
        gaps[connections[index].queue].event(at: now)
        lastConfirms[connections[index].queue] = now
        if !connections[index].acknowledged.contains(send.sequence) { owed += 1 }
    }

    package mutating func refuse(_ send: Send) { nacks += 1 }

    // MARK: Consumers

    /// A body arrived, with its stamp, nil when it is damaged. The send comes back that it is, if it is one.
    package mutating func deliver(
        _ stamp: MessageStamp?, queue: Int, consumer: Int, redelivered: Bool, at now: Instant
    ) -> Send? {
        deliveries += 1
        if redelivered { redeliveries += 1 }
        guard let send = identify(stamp, queue: queue, at: now) else { return nil }
        judge(send, consumer: consumer, redelivered: redelivered, at: now)
        let delivery = StormDelivery(send, consumer: consumer, redelivered: redelivered)
        breach(rules[queue].deliver(delivery), by: send, at: now)
        return send
    }

    /// The send that a body is; one that it cannot be is counted.
    private mutating func identify(_ stamp: MessageStamp?, queue: Int, at now: Instant) -> Send? {
        guard let stamp else {
            corrupt += 1
            note("a corrupt body was delivered", at: now)
            return nil
        }
        let index = Int(stamp.publisher)
        guard stamp.run == run, index < connections.count, connections[index].queue == queue else {
            foreign += 1
            note("a message of another queue was delivered", at: now)
            return nil
        }
        let send = Send(connection: stamp.publisher, sequence: stamp.sequence)
        guard stamp.sequence < connections[index].reconciliation.publishes.count else {
            corrupt += 1
            note("delivered but never sent: \(name(send))", at: now)
            return nil
        }
        return send
    }

    private mutating func judge(_ send: Send, consumer: Int, redelivered: Bool, at now: Instant) {
        let index = Int(send.connection)
        let mayRepeat = rules[connections[index].queue].repeatsAfterAck(redelivered: redelivered)
        if !mayRepeat, connections[index].settled.contains(send.sequence) {
            undone += 1
            note("delivered after its ack\(redelivered ? "" : ", unflagged"): \(name(send))", at: now)
        }
        let before = connections[index].reconciliation.deliveries.late.count
        if !redelivered && connections[index].reconciliation.deliveries.unflaggedDeliveries(of: send.sequence) > 0 {
            note("delivered again without the redelivered flag: \(name(send))", at: now)
        }
        _ = connections[index].reconciliation.deliveries.deliver(
            send.sequence, redelivered: redelivered, subscription: line(of: send, consumer: consumer))
        if connections[index].reconciliation.deliveries.late.count > before {
            note("delivered out of order: \(name(send))", at: now)
        }
    }

    package mutating func acknowledge(_ send: Send) {
        let index = Int(send.connection)
        guard connections[index].acknowledged.insert(send.sequence) else { return }
        if connections[index].reconciliation.publishes.confirmed.contains(send.sequence) { owed -= 1 }
    }

    /// Excuses up to `count` confirmed sends to a stream, because that many offsets expired before anybody read them.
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

    /// The ack of a send was taken over for certain.
    package mutating func settle(_ send: Send) { _ = connections[Int(send.connection)].settled.insert(send.sequence) }

    /// First deliveries come in order within a line: of each priority by itself. What is carried has no order.
    private func line(of send: Send, consumer: Int) -> Int {
        let rule = rules[connections[Int(send.connection)].queue]
        if rule is TransactionRule { return Int(send.sequence) }
        let hasPriorities = rule is PriorityRule
        return consumer * PriorityRule.priorities.count + (hasPriorities ? PriorityRule.level(of: send) : 0)
    }

    // MARK: Rules

    /// A dead letter arrived and was taken: that ends its message as an ack does.
    ///
    /// - Parameters:
    ///   - queue: the index of the queue that was done with it; nil for none of the storm.
    ///   - reason: why, as `x-death` has it.
    package mutating func noteDeadLetter(_ stamp: MessageStamp?, queue: Int?, reason: String, at now: Instant) {
        letters[reason, default: 0] += 1
        guard let queue else {
            foreign += 1
            return note("a dead letter came from an unknown queue", at: now)
        }
        guard let send = identify(stamp, queue: queue, at: now), let stamp else { return }
        if connections[Int(send.connection)].settled.contains(send.sequence) {
            undone += 1
            note("dead-lettered (\(reason)) after its ack: \(name(send))", at: now)
        }
        breach(rules[queue].noteDeadLetter(StormLetter(send, reason: reason, age: now - stamp.time)), by: send, at: now)
        acknowledge(send)
    }

    /// A queue was said to have so many messages that wait.
    package mutating func measure(_ length: UInt64, queue: Int, at now: Instant) {
        guard let what = rules[queue].measure(length) else { return }
        breaches += 1
        note("queue \(queue): \(what)", at: now)
    }

    /// A consumer has lost its connection.
    package mutating func lost(consumer: Int, queue: Int) { rules[queue].lost(consumer: consumer) }

    /// From now on one consumer takes what the queue has, and nothing is added.
    package mutating func beginDrain(queue: Int) { rules[queue].beginDrain() }

    private mutating func breach(_ what: String?, by send: Send, at now: Instant) {
        guard let what else { return }
        breaches += 1
        note("\(what): \(name(send))", at: now)
    }

    /// What only shows when all is over.
    package mutating func judgeRules(at now: Instant) {
        for queue in rules.indices {
            guard let what = rules[queue].judge(after: now - start) else { continue }
            breaches += 1
            note("queue \(queue): \(what)", at: now)
        }
    }

    // MARK: Judgement

    /// Ends a stretch of time and returns the longest time without a confirm in it, with its queue.
    ///
    /// - Parameter now: a time without a confirm that goes on counts until now, and again when it has ended; nil when
    ///   no more are due.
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

    /// Sends of all connections that were confirmed.
    package var confirmed: UInt64 { connections.reduce(0) { $0 + $1.reconciliation.publishes.confirmed.count } }

    /// The counts of all connections. Lost is also what was delivered, given back and not delivered again.
    package var integrity: Integrity {
        var sum = connections.reduce(Integrity()) { $0 + $1.reconciliation.integrity() }
        sum.lost = owed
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

    private mutating func note(_ what: String, at now: Instant) {
        guard notes.count < Self.maximumNotes else { return }
        notes.append("\((now - start).inSeconds.fixed(2)) s: \(what)")
    }
}
