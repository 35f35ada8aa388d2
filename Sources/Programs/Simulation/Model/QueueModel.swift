import Messages
import Primitives
import QuorumQueue

/// What a queue should hold, computed from the committed log in the simplest way, beside a state machine of its own
/// that decides who gets what. Every decision is checked against the rules.
struct QueueModel {
    /// Where a message is.
    enum MessageLocation { case waiting, held(ConsumerID, number: UInt64) }

    struct Message {
        var stamp: MessageStamp
        var location = MessageLocation.waiting
        var wasDelivered = false
        /// Higher ones go first, among those that never left the queue.
        var priority = ReadyOrder.usualPriority
        /// Whether it came back or waited for a time: such ones go before the others.
        var isReturned = false
        /// Wall time in milliseconds, as the next.
        var expiry = UInt64.max
        /// It cannot be delivered before.
        var due: UInt64 = 0
        /// Deliveries that count as failed.
        var failures: UInt32 = 0
        /// Consumers that were lost while they held it.
        var losses: UInt32 = 0
        /// Those of `losses` that happened while the queue had a delivery limit.
        var lossesUnderLimit: UInt32 = 0
        /// Its delay is the default one after repeated refusals.
        var isBackedOff = false
        /// A consumer did not want it, for good.
        var isRejected = false
        /// It failed too often.
        var isSpent = false
        /// An AMQP 1.0 receiver has annotated it with its mark.
        var isMarked = false
        /// Set once it is known to be a dead letter.
        var death: DeathReason?
        /// No consumer gets it any more.
        var hasEnded: Bool { isSpent || death != nil }
    }

    struct Consumer {
        var prefetch: UInt32
        var priority: Int32 = 0
        var takesDeadLetters = false
        var isAutoAck = false
        var isExclusive = false
        var isAttached = true
        var nextNumber: UInt64 = 1
        /// Positions held, by delivery number.
        var held: [UInt64: UInt64] = [:]
        var tag = ""
        /// The highest delivery number that it may get; nil unless it uses credit.
        var creditLimit: UInt64?
        /// The dead letters that it has reported as blocked.
        var blocked = 0
        /// The delivery number of the last suspect for which it was paused, and the end of that pause.
        var suspect: (number: UInt64, until: UInt64)?

        /// How many more messages it may get now.
        var capacity: Int { min(Int(prefetch) - held.count, creditLimit.map { Int($0) + 1 - Int(nextNumber) } ?? .max) }
    }

    /// A process whose clients consume.
    struct Receiver: Hashable {
        var node: NodeID
        var incarnation: Incarnation
    }

    /// What became of a message that is no longer in the queue.
    enum Fate {
        case settled, discarded, purged
        /// The queue was full.
        case refused
        /// A rule of the queue ended it, and there was no dead letter exchange. Or it was sent as settled on an
        /// AMQP 1.0 link, whose client may have discarded it while it detached.
        case dropped
        /// Taken and settled as a dead letter.
        case deadLettered
    }

    let group: GroupID
    /// What other queues have buried comes here, now and then twice, and in no order.
    let takesLetters: Bool
    var machine = QueueMachine()
    /// By position: index and ordinal.
    var live: [UInt64: Message] = [:]
    /// Of every message that was ever enqueued: nil while it is in the queue.
    var fates: [UInt64: Fate?] = [:]
    /// Of every message that was ever delivered.
    var receivers: [UInt64: [Receiver]] = [:]
    var sessions: [SessionID: UInt64] = [:]
    var suspended: Set<SessionID> = []
    var consumers: [ConsumerID: Consumer] = [:]
    /// Consumers of a session, in order of their first use.
    var consumersOf: [SessionID: [UInt32]] = [:]
    var highest: [GatewayID: (incarnation: UInt32, number: UInt64)] = [:]
    var incarnations: [NodeID: Incarnation] = [:]
    private var newestOfPublisher: [UInt64: UInt64] = [:]
    private var numbered = NumberedMessages()
    /// Messages that were refused and became dead letters.
    private var refusedLetters: Set<UInt64> = []

    /// Of the machine's behaviour.
    var version: UInt32 = 1 { didSet { if version >= 3, oldValue < 3 { numbered.beginGaps() } } }
    var rules = QueueRules()
    var rulesIndex = LogIndex.zero
    /// Whether clients have asked for priorities, expirations, delays or deduplication.
    var hasOptions = false
    var credit = CreditRecords()
    var retries = RetryRecords()
    var order = ReadyOrder()
    var active = ActiveConsumer()
    /// The queue is being deleted, and takes nothing any more.
    var isSealed = false
    var sealConditions: SealConditions = []
    /// Who takes dead letters.
    var deadLetterConsumer: ConsumerID?
    /// Whether messages can have been dropped in the middle of the entry at hand, before others left.
    private(set) var isStepwise = false
    /// What the machine says of each message after the entry at hand; nil until somebody asks.
    private var waits: [UInt64: MessageWait]?

    /// The first broken rule.
    private(set) var fault: (invariant: String, detail: String)?
    /// How many messages were ready and held after each entry.
    private(set) var counts: [(ready: Int, held: Int)] = []

    init(_ group: GroupID, takesLetters: Bool) {
        self.group = group
        self.takesLetters = takesLetters
    }

    var applied: LogIndex { machine.appliedIndex }
    /// Milliseconds.
    var time: UInt64 { machine.time.milliseconds }
    /// Messages that somebody still has to take. What failed too often waits for an operator where there is no dead
    /// letter exchange.
    var owedCount: Int { rules.hasDeadLetterExchange ? live.count : live.values.count { !$0.hasEnded } }

    /// Whether a message waits for an operator.
    func isParked(_ number: UInt64) -> Bool {
        !rules.hasDeadLetterExchange && live.values.contains { $0.stamp.message == number && $0.hasEnded }
    }

    /// Whether a message was ever given to a consumer of a process.
    func wasGiven(_ message: UInt64, to node: NodeID, _ incarnation: Incarnation) -> Bool {
        receivers[message]?.contains(Receiver(node: node, incarnation: incarnation)) ?? false
    }

    mutating func fail(_ invariant: String, _ detail: String) {
        if fault == nil { fault = (invariant, "\(group) at \(machine.appliedIndex): \(detail)") }
    }

    private static func position(_ index: LogIndex, _ ordinal: Int) -> UInt64 {
        Position(index: index, ordinal: ordinal).rawValue
    }

    // MARK: Applying

    /// One command batch in the making.
    struct Turn {
        var session: SessionID?
        /// The number of the next command.
        var sequence: UInt64 = 0
        var isRefused = false
    }

    /// - Parameter identify: the number of the message in this queue that a stamp stands for; nil when there is none.
    mutating func apply(_ entry: Entry, identify: (MessageStamp) -> UInt64?) {
        var effects: [QueueEffect] = []
        machine.apply(entry, into: &effects)
        counts.append((machine.messagesReady, machine.messagesUnacknowledged))
        if machine.ignoredCount > 0 { fail("well-formed commands", "the machine ignored a command") }
        guard entry.header.kind == .commands else { return }
        waits = nil
        isStepwise = false
        order.forgetGiven()
        var reported = EntryEffects(effects, applied: sessions)
        let table = MessageTable(entry)
        let bodies = entry.bodies
        entry.headers.withUnsafeBytes { headers in
            var reader = CommandReader(headers)
            var turn = Turn()
            var ordinal = 0
            while let command = try? reader.next() {
                switch command {
                case .session(let id, let first, let lowWater):
                    turn = Turn(session: id, sequence: first)
                    retries.noteHeard(by: id, through: lowWater)
                case .enqueue(let run):
                    let accepted = accept(command, &turn, &reported.closed)
                    for index in run.count - accepted..<run.count {
                        guard let location = table[ordinal + index], let session = turn.session else { continue }
                        let sequence = turn.sequence - UInt64(run.count - index)
                        let isRefused = reported.refused.contains(CommandName(session: session, sequence: sequence))
                        let isBehindRefusal = checkLetterOrder(run.options, session, sequence, isRefused: isRefused)
                        enqueue(
                            QueueModel.position(entry.index, ordinal + index), bodies[location.range], run.options,
                            isRefused: isRefused, isBehindRefusal: isBehindRefusal, identify: identify)
                    }
                    ordinal += run.count
                    // A message that waits for its time needs no room.
                    if run.options.delay ?? 0 == 0 { deliverEarly(&reported) }
                default:
                    // A command finds delivered what came before it.
                    if version >= 2, command.isOrdered {
                        deliverEarly(&reported)
                        isStepwise = true
                    }
                    if command.isLeaderOnly { perform(leaders: command, &reported.closed) }
                    guard accept(command, &turn, &reported.closed) > 0, let session = turn.session else { continue }
                    let name = CommandName(session: session, sequence: turn.sequence - 1)
                    if reported.gets[name] != nil { reported.answersDone += 1 }
                    perform(command, session, get: reported.gets[name], isRefused: reported.refused.contains(name))
                    if reported.sealed.contains(name) { seal(command) }
                    if case .credit(let number, _, _) = command, let (through, ready) = reported.drains[name] {
                        replaceSuspendedActive()
                        deliverEarly(&reported)
                        reported.answersDone += 1
                        drain(ConsumerID(session: session, number: number), through: through, ready: ready)
                    }
                }
            }
        }
        if let delivery = reported.early.first?.delivery {
            fail("exclusive assignment", "\(delivery.consumer) was given \(delivery.index), which is not allowed")
        }
        replaceSuspendedActive()
        for delivery in reported.deliveries { deliver(delivery, isLast: true) }
        applyActivity(reported.activity)
        if hasRules { reconcile() }
        checkCredit()
        let waiting = machine.messagesReady + machine.messagesDelayed + machine.messagesDead
        if live.count != waiting + machine.messagesUnacknowledged {
            fail(
                "no loss",
                "the model has \(live.count) messages, the machine \(waiting) waiting and "
                    + "\(machine.messagesUnacknowledged) held")
        }
    }

    /// Whether a message may do anything but wait for a consumer.
    private var hasRules: Bool {
        var plain = QueueRules()
        plain.deliveryLimit = nil
        plain.delayedRetry = .disabled
        // Without options, messages are all alike.
        (plain.isClassic, plain.maxPriority) = (rules.isClassic, rules.maxPriority)
        return hasOptions || rules != plain
    }

    /// A queue that refuses messages when it is full first gives away what it can. The log does not say when, but what
    /// is possible now was possible then.
    private mutating func deliverEarly(_ reported: inout EntryEffects) {
        if !reported.early.isEmpty || hasActiveGivenBack(reported) { replaceSuspendedActive() }
        while let (answers, delivery) = reported.early.first, answers <= reported.answersDone, isPossible(delivery) {
            reported.early.removeFirst()
            deliver(delivery, isLast: false)
        }
    }

    /// Whether another consumer has taken over from one whose node is not heard, without being given anything: what
    /// that one held may have expired. What it gives back itself in this entry says nothing.
    private mutating func hasActiveGivenBack(_ reported: EntryEffects) -> Bool {
        guard rules.singleActiveConsumer, let id = active.id, suspended.contains(id.session),
            !reported.heard.contains(id.session)
        else { return false }
        let held = Array((consumers[id]?.held ?? [:]).values)
        return held.contains { position in wait(of: position).map { $0 != .held(id) } ?? false }
    }

    private func isPossible(_ delivery: Delivery) -> Bool {
        guard let consumer = consumers[delivery.consumer], consumer.isAttached,
            !suspended.contains(delivery.consumer.session),
            Int(delivery.count) <= consumer.capacity, objection(toGiving: Int(delivery.count), to: consumer) == nil,
            !rules.singleActiveConsumer || active.yields(to: delivery.consumer, of: consumer.priority, rules, consumers)
        else { return false }
        return delivery.ordinals.allSatisfy {
            guard let message = live[QueueModel.position(delivery.index, $0)], case .waiting = message.location else {
                return false
            }
            return message.wasDelivered == delivery.history.redelivered
        }
    }

    /// What the machine says of a message behind this entry.
    mutating func wait(of position: UInt64) -> MessageWait? {
        if waits == nil {
            var found: [UInt64: MessageWait] = [:]
            machine.forEachWait { found[$0.rawValue] = $1 }
            waits = found
        }
        return waits?[position]
    }

    // MARK: Messages

    private mutating func enqueue(
        _ position: UInt64, _ body: Bytes, _ options: PublishOptions, isRefused: Bool, isBehindRefusal: Bool,
        identify: (MessageStamp) -> UInt64?
    ) {
        if options.priority != nil || options.expiration != nil || options.delay != nil || options.publishingID != nil {
            hasOptions = true
        }
        let found = body.withUnsafeBytes { (try? MessageView($0))?.withAMQP091 { MessageStamp($0.body) } }
        guard var stamp = found, let number = identify(stamp) else {
            return fail("no invention", "an entry holds a message that was never published, or was altered")
        }
        stamp.message = number
        if let id = options.publishingID {
            // Sent again: it is dropped, and confirmed.
            if numbered.knows(id) { return }
            if !isRefused { numbered.record(id) }
        }
        if takesLetters {
            // Whoever buried it may not have lived to say so.
        } else if refusedLetters.contains(stamp.message) {
            // It went where dead letters go, and its number is free for another try.
        } else if let known = fates[stamp.message] {
            guard case .refused? = known else { return fail("dedup", "message \(stamp.message) was stored twice") }
        } else if let newest = newestOfPublisher[stamp.publisher], newest >= stamp.number {
            fail("FIFO", "message \(stamp.number) of publisher \(stamp.publisher) was stored after \(newest)")
        }
        newestOfPublisher[stamp.publisher] = max(stamp.number, newestOfPublisher[stamp.publisher] ?? 0)
        var message = Message(stamp: stamp)
        message.priority = rank(of: options.priority)
        if let delay = options.delay, delay > 0 {
            message.due = time + delay
            message.isReturned = true
        }
        if let lifetime = [rules.messageTTL, options.expiration].compactMap(\.self).min() {
            message.expiry = time + (options.delay ?? 0) + lifetime
        }
        if isRefused {
            if rules.overflow == .dropHead || rules.maxLength == nil && rules.maxLengthBytes == nil {
                fail("length limits", "message \(stamp.message) was refused by a queue that should accept it")
            }
            if options.isDeadLetter && !isBehindRefusal { checkRefusal(ofLetter: stamp) }
            guard rules.overflow == .rejectPublishDeadLetter && rules.hasDeadLetterExchange else {
                fates[stamp.message] = .some(.refused)
                return
            }
            message.death = .maxlen
            refusedLetters.insert(stamp.message)
        }
        fates[stamp.message] = .some(nil)
        live[position] = message
    }

    /// The message has left the queue.
    mutating func end(_ position: UInt64, as fate: Fate) {
        if let message = live.removeValue(forKey: position) { fates[message.stamp.message] = fate }
    }

    /// The oldest message that somebody needs. What was given away without acknowledgement does not count before
    /// version 4 of the machine.
    var oldestNeeded: Message? {
        live.sorted { $0.key < $1.key }.map(\.value).first { message in
            guard case .held(let consumer, _) = message.location else { return true }
            if sealConditions.contains(.ignoringHeld) { return message.death != nil }
            return version >= 4 || !(consumers[consumer]?.isAutoAck ?? false)
        }
    }

    /// What is in the queue, and who holds how much of it.
    var description: String {
        var holders: [ConsumerID: Int] = [:]
        for message in live.values {
            if case .held(let consumer, _) = message.location { holders[consumer, default: 0] += 1 }
        }
        let held = holders.sorted { $0.key < $1.key }.map { "\($0.key): \($0.value)" }.joined(separator: ", ")
        return
            "\(machine.messagesReady) ready, \(machine.messagesDelayed) delayed, \(machine.messagesDead) dead and "
            + "\(machine.messagesUnacknowledged) held messages (\(held)); suspended \(machine.suspendedNodes)"
    }

    /// Compares everything: costs time in proportion to the queue.
    mutating func compareAll() {
        var expected: [UInt64] = []
        expected.reserveCapacity(live.count)
        for position in live.keys { expected.append(position) }
        expected.sort()
        let found = machine.liveMessages().map { QueueModel.position($0.index, Int($0.ordinal)) }
        if expected != found { fail("no loss", "the machine's messages are not the model's") }
    }
}

/// Which messages of publishers that number them the queue has taken.
struct NumberedMessages {
    private var taken: [UInt64: Set<UInt64>] = [:]
    /// By publisher, up to which number all count as taken: before version 3 of the machine the highest one.
    private var floors: [UInt64: UInt64] = [:]
    private var hasGaps = false

    func knows(_ id: PublishingID) -> Bool {
        floors[id.publisher].map { id.number <= $0 } ?? false || taken[id.publisher]?.contains(id.number) ?? false
    }

    mutating func record(_ id: PublishingID) {
        if hasGaps { taken[id.publisher, default: []].insert(id.number) } else { floors[id.publisher] = id.number }
    }

    mutating func beginGaps() { hasGaps = true }
}

extension Command {
    /// Whether it finds delivered what came before it in its entry.
    fileprivate var isOrdered: Bool {
        switch self {
        case .get, .peek, .purge, .seal, .serve: true
        default: false
        }
    }
}
