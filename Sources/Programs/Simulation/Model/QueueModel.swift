import Messages
import Primitives
import QuorumQueue

/// A simple model of a queue's contents, computed from the committed log. A real `QueueMachine` applies the same
/// entries and chooses the deliveries, and the model checks each choice against the rules.
struct QueueModel {
    enum MessageLocation { case waiting, held(ConsumerID, number: UInt64) }

    struct Message {
        var stamp: MessageStamp
        var location = MessageLocation.waiting
        var wasDelivered = false
        var priority = ReadyOrder.defaultPriority
        /// Whether the message was requeued or delayed, which puts it ahead of the others.
        var isReturned = false
        /// The expiry time, in milliseconds of wall time.
        var expiry = UInt64.max
        /// The earliest delivery time, in milliseconds of wall time.
        var due: UInt64 = 0
        /// The time of the last requeue, from machine version 9 on.
        var requeuedAt: UInt64 = 0
        var failures: UInt32 = 0
        /// The number of consumers that were lost while they held the message.
        var losses: UInt32 = 0
        /// The part of `losses` that happened while the queue had a delivery limit.
        var lossesUnderLimit: UInt32 = 0
        /// Whether the message waits for the default back-off after repeated refusals.
        var isBackedOff = false
        var isRejected = false
        var isOverLimit = false
        /// Whether an AMQP 1.0 receiver has added the annotation `SimulatedAMQP10Receiver.annotationKey`.
        var isAnnotated = false
        /// The reason for dead-lettering, once the message is known to be a dead letter.
        var death: DeathReason?
        /// How often the message was dead-lettered before it came to this queue.
        var earlierDeaths: Int64 = 0
        var group: UInt32 = 0
        /// Whether the message is parked and still uses one of its group's concurrency slots.
        var holdsGroup = false
        var job: JobKey?
        /// The place in the order of delivery, if it was inherited from a replaced message.
        var place: UInt64?
        var reservation: Reservation?
        var isHeld: Bool { if case .held = location { true } else { false } }
        /// Whether ordinary consumers can no longer get the message.
        var hasEnded: Bool { isOverLimit || death != nil }
    }

    struct Consumer {
        var prefetch: UInt32
        var priority: Int32 = 0
        var takesDeadLetters = false
        var isAutoAck = false
        var isExclusive = false
        var isAttached = true
        var nextNumber: UInt64 = 1
        var held: [UInt64: UInt64] = [:]
        var tag = ""
        /// The highest delivery number that the consumer may get; nil unless it uses credit.
        var creditLimit: UInt64?
        /// The number of dead letters that the consumer has reported as blocked.
        var blocked = 0
        /// The last delivery that was taken from the consumer, and how many such its client may still hold.
        var reclaimed: (through: UInt64, count: Int) = (0, 0)
        /// The delivery number of the last suspected poison message, and the end of the pause that it caused.
        var poisonCandidate: (number: UInt64, until: UInt64)?

        /// How many more messages the consumer may get now.
        var capacity: Int {
            min(Int(prefetch) - held.count - reclaimed.count, creditLimit.map { Int($0) + 1 - Int(nextNumber) } ?? .max)
        }
    }

    struct Receiver: Hashable {
        var node: NodeID
        var incarnation: Incarnation
    }

    enum MessageOutcome {
        case settled, discarded, purged
        case refused
        /// The queue dropped the message and had no dead-letter exchange, or sent it pre-settled on an AMQP 1.0 link,
        /// whose client may have discarded it while detaching.
        case dropped
        case deadLettered
        /// Discarded because of its job key, or deleted or moved by an operator.
        case removed
    }

    let group: GroupID
    /// Whether the queue receives dead letters, which may arrive in any order.
    let getsDeadLetters: Bool
    var machine = QueueMachine()
    /// The messages in the queue, by position (log index and ordinal within the entry).
    var live: [UInt64: Message] = [:]
    /// The outcome of every message that was ever enqueued; nil while it is in the queue.
    var outcomes: [UInt64: MessageOutcome?] = [:]
    var receivers: [UInt64: [Receiver]] = [:]
    var sessions: [SessionID: UInt64] = [:]
    var suspended: Set<SessionID> = []
    /// The suspended sessions whose messages other consumers may take.
    var overdue: Set<SessionID> = []
    var staged: [SessionID: StagedRecords] = [:]
    var consumers: [ConsumerID: Consumer] = [:]
    /// Consumers of a session, in order of their first use.
    var consumersOf: [SessionID: [UInt32]] = [:]
    var highest: [GatewayID: (incarnation: UInt32, number: UInt64)] = [:]
    var incarnations: [NodeID: Incarnation] = [:]
    var records = MessageRecords()
    private var numbered = NumberedMessages()

    /// The version of the state machine's behaviour.
    var version: UInt32 = 1
    var behaviour: QueueBehaviour { QueueBehaviour(version) }
    var rules = QueueRules()
    var rulesIndex = LogIndex.zero
    /// Whether clients have asked for priorities, expirations, delays or deduplication.
    var hasOptions = false
    var credit = CreditRecords()
    var retries = RetryRecords()
    var work = WorkRecords()
    var deadLetters = DeadLetterRecords()
    var order = ReadyOrder()
    var active = ActiveConsumer()
    /// Whether the queue is being deleted, and accepts no more commands.
    var isSealed: Bool { sealConditions != nil }
    var sealConditions: SealConditions?
    var deadLetterConsumer: ConsumerID?
    /// Whether the current entry may have dropped messages before it delivered or removed others.
    private(set) var mayHaveDroppedMidEntry = false
    /// The state of each message in `machine` after the current entry, computed on demand.
    private var waits: [UInt64: LiveMessageState]?

    private(set) var fault: (invariant: String, detail: String)?
    /// How many messages were ready and held after each entry.
    private(set) var counts: [(ready: Int, held: Int)] = []

    init(_ group: GroupID, getsDeadLetters: Bool) {
        self.group = group
        self.getsDeadLetters = getsDeadLetters
    }

    var applied: LogIndex { machine.appliedIndex }
    var time: UInt64 { machine.time.milliseconds }
    /// The number of messages still to be consumed. Without a dead-letter exchange, those over the delivery limit wait
    /// for an operator instead.
    var unconsumedCount: Int {
        rules.hasDeadLetterExchange ? live.count : live.values.count { !$0.hasEnded || $0.reservation != nil }
    }

    func isParked(_ number: UInt64) -> Bool {
        !rules.hasDeadLetterExchange && live.values.contains { $0.stamp.message == number && $0.hasEnded }
    }

    func wasDeliveredTo(_ message: UInt64, to node: NodeID, _ incarnation: Incarnation) -> Bool {
        receivers[message]?.contains(Receiver(node: node, incarnation: incarnation)) ?? false
    }

    mutating func fail(_ invariant: String, _ detail: String) {
        if fault == nil { fault = (invariant, "\(group) at \(machine.appliedIndex): \(detail)") }
    }

    static func position(_ index: LogIndex, _ ordinal: Int) -> UInt64 {
        Position(index: index, ordinal: ordinal).rawValue
    }

    // MARK: Applying

    struct BatchCursor {
        var session: SessionID?
        var sequence: UInt64 = 0
        var isRefused = false
    }

    /// - Parameter identify: returns the number of a stamped message in this queue, or nil if there is none.
    mutating func apply(_ entry: Entry, identify: (MessageStamp) -> UInt64?) {
        deadLetters.beginEntry()
        (work.stored, work.assigned) = ([], [])
        work.jobs.events = []
        let replay = work.jobs.isUsed ? EntryReplay(machine: machine, entry: entry) : nil
        var effects: [QueueEffect] = []
        machine.apply(entry, into: &effects)
        counts.append((machine.messagesReady, machine.messagesUnacknowledged))
        if machine.ignoredCount > 0 { fail("well-formed commands", "the machine ignored a command") }
        waits = nil
        guard entry.header.kind == .commands else { return }
        mayHaveDroppedMidEntry = false
        order.resetDeliveredPriorities()
        var entryEffects = EntryEffects(effects, applied: sessions)
        if work.isUsed { entryEffects.splitEarly() }
        if work.jobs.isUsed { lapseReservations() }
        let table = MessageTable(entry)
        let bodies = entry.bodies
        entry.headers.withUnsafeBytes { headers in
            var reader = CommandReader(headers)
            var cursor = BatchCursor()
            var ordinal = 0
            while let command = try? reader.next() {
                if version < 8, command != .upgrade(8), command != .upgrade(9) {
                    fail(Releases.floorInvariant, "\(command) precedes the upgrade")
                }
                if let replay, !entryEffects.early.isEmpty {
                    entryEffects.earlyLimit = replay.deliveries(through: reader.offset)
                }
                switch command {
                case .session(let id, let first, let lowWater):
                    cursor = BatchCursor(session: id, sequence: first)
                    retries.noteHeard(by: id, through: lowWater)
                case .enqueue(let run):
                    let accepted = accept(command, &cursor, &entryEffects.closed)
                    for index in run.count - accepted..<run.count {
                        guard let location = table[ordinal + index], let session = cursor.session else { continue }
                        if location.options.isStaged {
                            staged[session, default: StagedRecords()].messages.append(
                                (
                                    QueueModel.position(entry.index, ordinal + index), bodies[location.range],
                                    location.options
                                ))
                            continue
                        }
                        let sequence = cursor.sequence - UInt64(run.count - index)
                        let commandID = CommandID(session: session, sequence: sequence)
                        // Its source keeps a refused copy, and `DeadLetterCheck` notices if that is settled.
                        if run.options.isDeadLetter && entryEffects.superseded.contains(commandID) { continue }
                        let job = run.job(in: headers).map { step($0, of: run, endingAt: reader.offset, replay) }
                        // The queue makes room before a replacement takes its place ahead of other messages.
                        if job?.header.action == .replace { applyMidEntryDeliveries(&entryEffects) }
                        enqueue(
                            QueueModel.position(entry.index, ordinal + index), bodies[location.range], location.options,
                            job, commandID, isRefused: entryEffects.refused.contains(commandID), identify: identify)
                    }
                    ordinal += run.count
                    applyMidEntryDeliveries(&entryEffects)
                default:
                    let isNew = accept(command, &cursor, &entryEffects.closed) > 0
                    // The messages before an ordered command are delivered before it runs.
                    if command.isOrdered {
                        applyMidEntryDeliveries(&entryEffects)
                        mayHaveDroppedMidEntry = true
                    }
                    if case .transactionPart = command { applyMidEntryDeliveries(&entryEffects) }
                    if case .commit = command { applyMidEntryDeliveries(&entryEffects) }
                    if command.isLeaderOnly { perform(leaders: command, &entryEffects.closed) }
                    guard isNew, let session = cursor.session else { continue }
                    let commandID = CommandID(session: session, sequence: cursor.sequence - 1)
                    if entryEffects.gets[commandID] != nil { entryEffects.answersDone += 1 }
                    let isRefused = entryEffects.refused.contains(commandID)
                    if performStaging(command, commandID, isRefused: isRefused, identify: identify) { continue }
                    perform(command, session, get: entryEffects.gets[commandID], isRefused: isRefused)
                    perform(
                        edit: command, mask: entryEffects.edits[commandID] ?? 0,
                        number: entryEffects.moveNumbers[commandID] ?? 0)
                    if entryEffects.sealed.contains(commandID) { seal(command) }
                    if case .credit(let number, _, _) = command, let (through, ready) = entryEffects.drains[commandID] {
                        replaceSuspendedActive()
                        applyMidEntryDeliveries(&entryEffects)
                        entryEffects.answersDone += 1
                        drain(ConsumerID(session: session, number: number), through: through, ready: ready)
                    }
                }
            }
        }
        finish(entryEffects)
    }

    /// Applies the deliveries at the end of an entry, and checks the resulting state.
    private mutating func finish(_ entryEffects: EntryEffects) {
        if let delivery = entryEffects.early.first?.delivery {
            let invariant = violation(ifAssigning: delivery.position, toOperator: false) ?? "exclusive assignment"
            fail(invariant, "\(delivery.consumer) was given \(delivery.index), which is not allowed")
        }
        replaceSuspendedActive()
        for (consumer, last) in entryEffects.reclaims { reclaim(from: consumer, through: last) }
        for delivery in entryEffects.deliveries { deliver(delivery, isLast: true) }
        applyActivity(entryEffects.activity)
        if hasRules { reconcile() }
        if work.jobs.isUsed { checkJobs() }
        checkCredit()
        checkDropsAreCounted()
        if work.isUsed {
            checkRates()
            checkProgress()
            forgetOutrankedActive()
        }
        let waiting = machine.messagesReady + machine.messagesDelayed + machine.messagesDead
        if live.count != waiting + machine.messagesUnacknowledged {
            fail(
                "no loss",
                "the model has \(live.count) messages, the machine \(waiting) waiting and "
                    + "\(machine.messagesUnacknowledged) held")
        }
    }

    /// Whether a message can expire, be dropped or be delayed, so that `reconcile` has to run.
    private var hasRules: Bool {
        var plainRules = QueueRules()
        plainRules.deliveryLimit = nil
        plainRules.delayedRetry = .disabled
        // Priority settings have no effect unless publishers use priorities.
        plainRules.isClassic = rules.isClassic
        plainRules.maxPriority = rules.maxPriority
        return hasOptions || work.isUsed || rules != plainRules
    }

    /// Applies the deliveries that the queue has made in the middle of the entry, such as before it refuses a message.
    /// The effects do not say when they happened, so each is applied as soon as it is possible.
    private mutating func applyMidEntryDeliveries(_ entryEffects: inout EntryEffects) {
        if !entryEffects.early.isEmpty || wasActiveReplaced(entryEffects) { replaceSuspendedActive() }
        while let (answers, delivery) = entryEffects.early.first, answers <= entryEffects.answersDone,
            isPossible(delivery)
        {
            guard entryEffects.earlyDone < entryEffects.earlyLimit else { return }
            guard violation(ifAssigning: delivery.position, toOperator: false) == nil else { return }
            entryEffects.earlyDone += Int(delivery.count)
            entryEffects.early.removeFirst()
            deliver(delivery, isLast: false)
        }
    }

    /// Whether the single active consumer of an unreachable node has lost its messages without a new delivery, as
    /// happens if they have expired. Messages that the consumer itself returns in this entry do not count.
    private mutating func wasActiveReplaced(_ entryEffects: EntryEffects) -> Bool {
        guard rules.singleActiveConsumer, let id = active.id, suspended.contains(id.session),
            !entryEffects.activeSessions.contains(id.session)
        else { return false }
        let held = Array((consumers[id]?.held ?? [:]).values)
        return held.contains { position in wait(of: position).map { $0 != .held(id) } ?? false }
    }

    private func isPossible(_ delivery: Delivery) -> Bool {
        guard let consumer = consumers[delivery.consumer], consumer.isAttached,
            !suspended.contains(delivery.consumer.session),
            Int(delivery.count) <= consumer.capacity, violation(ifDeliveringTo: consumer) == nil,
            !rules.singleActiveConsumer || active.yields(to: delivery.consumer, of: consumer.priority, rules, consumers)
        else { return false }
        return delivery.ordinals.allSatisfy {
            guard let message = live[QueueModel.position(delivery.index, $0)], case .waiting = message.location else {
                return false
            }
            return message.wasDelivered == delivery.deliveryRecord.redelivered
        }
    }

    /// Returns the state of a message in `machine` after the current entry.
    mutating func wait(of position: UInt64) -> LiveMessageState? {
        if waits == nil {
            var found: [UInt64: LiveMessageState] = [:]
            machine.forEachMessageState { found[$0.rawValue] = $1 }
            waits = found
        }
        return waits?[position]
    }

    // MARK: Messages

    mutating func enqueue(
        _ position: UInt64, _ body: Bytes, _ options: PublishOptions, _ job: JobStep?, _ commandID: CommandID,
        isRefused: Bool, identify: (MessageStamp) -> UInt64?
    ) {
        if options.priority != nil || options.expiration != nil || options.delay != nil || options.publishingID != nil {
            hasOptions = true
        }
        let found = body.withUnsafeBytes { (try? MessageView($0))?.withAMQP091 { MessageStamp($0.body) } }
        guard var stamp = found, let number = identify(stamp) else {
            return fail("no invention", "an entry holds a message that was never published, or was altered")
        }
        work.stored.append((stamp, options.group))
        if options.group != 0 { work.isUsed = true }
        if work.jobs.isUsed { work.jobs.notePublish(stamp, job?.header, at: position) }
        stamp.message = number
        if isRefused { records.refused.insert(number) }
        let isMoved = job?.header.action == .move
        if isMoved && checkRepeat(ofMoved: number, at: position, options, commandID, isRefused: isRefused) { return }
        // A repeat of a stored message is dropped, so it overtakes nothing.
        let isRepeat = options.publishingID.map { numbered.knows($0) } ?? false
        if isRepeat && !isRefused { return }
        // Moved messages keep their order as dead letters do, except delayed ones, which are never refused for length.
        let isBehindRefusal =
            !(isMoved && options.delay != nil)
            && checkDeadLetterOrder(options, commandID.session, commandID.sequence, isRefused: isRefused)
        if isRepeat { return }
        if let id = options.publishingID, !isRefused { numbered.record(id) }
        if getsDeadLetters {
            // A message can die more than once. `DeadLetterCheck` looks for duplicates.
        } else if deadLetters.refused.contains(stamp.message) || isMoved && work.jobs.deletedMessages.contains(number) {
            // A publisher may resend a refused message that was dead-lettered, and a move may resend a deleted message.
        } else if let knownFate = outcomes[stamp.message] {
            guard case .refused? = knownFate else { return fail("dedup", "message \(stamp.message) was stored twice") }
        } else if !isMoved, let newest = records.newestOfPublisher[stamp.publisher], newest >= stamp.number {
            fail("FIFO", "message \(stamp.number) of publisher \(stamp.publisher) was stored after \(newest)")
        }
        records.newestOfPublisher[stamp.publisher] = max(stamp.number, records.newestOfPublisher[stamp.publisher] ?? 0)
        var message = Message(stamp: stamp, group: options.group)
        message.priority = rank(of: options.priority)
        if let delay = options.delay, delay > 0 {
            message.due = time + delay
            message.isReturned = true
        }
        if let lifetime = [rules.messageTTL, options.expiration].compactMap(\.self).min() {
            message.expiry = time + (options.delay ?? 0) + lifetime
        }
        // The messages of a transaction are refused as a whole, before their keys count.
        if let job, !(isRefused && options.isInTransaction), !admit(&message, at: position, job, isRefused: isRefused) {
            outcomes[stamp.message] = .some(.removed)
            return
        }
        if isRefused {
            let acceptsAll = rules.overflow == .dropHead || rules.maxLength == nil && rules.maxLengthBytes == nil
            if acceptsAll && !mayRefuse(options) {
                fail("length limits", "message \(stamp.message) was refused by a queue that should accept it")
            }
            if options.isDeadLetter && !isBehindRefusal { checkRefusal(ofDeadLetter: stamp) }
            guard rules.overflow == .rejectPublishDeadLetter && rules.hasDeadLetterExchange else {
                if rules.overflow == .rejectPublishDeadLetter && !options.isKept { records.dropped += 1 }
                if !(isMoved && work.jobs.deletedMessages.contains(number)) { outcomes[number] = .some(.refused) }
                return
            }
            message.death = .maxlen
            deadLetters.refused.insert(stamp.message)
        }
        if getsDeadLetters && !isRefused {
            message.earlierDeaths = deadLetters.noteStored(body, stamp, isNumbered: options.publishingID != nil)
        }
        deadLetters.notePossibleDeath(of: message)
        outcomes[stamp.message] = .some(nil)
        work.jobs.deletedMessages.remove(number)
        live[position] = message
    }

    mutating func end(_ position: UInt64, as fate: MessageOutcome) {
        guard let message = live.removeValue(forKey: position) else { return }
        outcomes[message.stamp.message] = fate
        if fate == .purged { work.jobs.deletedMessages.insert(message.stamp.message) }
        if fate == .purged || fate == .discarded && !message.hasEnded { records.dropped += 1 }
        if fate == .deadLettered { deadLetters.noteSettled(message) }
    }

    /// The oldest message that makes the queue non-empty.
    var oldestRemainingMessage: Message? {
        live.sorted { $0.key < $1.key }.map(\.value).first { message in
            guard case .held = message.location, sealConditions?.contains(.ignoringHeld) == true else { return true }
            return message.death != nil
        }
    }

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
}
