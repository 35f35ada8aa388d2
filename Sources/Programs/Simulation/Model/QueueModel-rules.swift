import Primitives
import QuorumQueue

// The rules of queue arguments: when a message may or must be dropped, dead-lettered or delayed.
extension QueueModel {
    func rank(of priority: UInt8?) -> UInt8 {
        guard rules.isClassic else { return min(31, priority ?? ReadyOrder.defaultPriority) }
        return rules.maxPriority.map { min(priority ?? 0, $0) } ?? ReadyOrder.defaultPriority
    }

    // MARK: Settlements

    /// - Parameter due: replaces the queue's delayed retry.
    mutating func requeue(_ position: UInt64, _ reason: ReturnReason, until due: WallTime? = nil) {
        guard var message = live[position] else { return }
        let wasFetched = if case .held(let consumer, _) = message.location { consumer.number == 0 } else { false }
        message.location = .waiting
        message.isReturned = true
        if behaviour.expiresAtRequeue { message.requeuedAt = time }
        if reason.isFailure, message.death == nil { message.failures += 1 }
        if message.death == nil {
            if getsExtraAttempts(message, reason, wasFetched: wasFetched) {
                message.due =
                    due.map { max(time, $0.milliseconds) } ?? time + retryDelay(after: message.failures - 10, reason)
                message.isBackedOff = false
            } else if let limit = rules.deliveryLimit, message.failures > limit {
                message.isOverLimit = true
                message.holdsGroup = !rules.hasDeadLetterExchange && concurrency(of: message.group) == 1
            } else {
                message.due =
                    due.map { max(time, $0.milliseconds) } ?? time + retryDelay(after: message.failures, reason)
                message.isBackedOff =
                    due == nil && rules.delayedRetry == .refused && message.group == 0
                if message.isBackedOff && !rules.singleActiveConsumer {
                    message.isBackedOff = wasFetched ? attachedConsumers.isEmpty : servesOneAtATime
                    if message.isBackedOff {
                        message.due = min(message.due, time + DelayedRetryRule.maxBlockingBackOff)
                    }
                }
                if message.isBackedOff { retries.backOffEnd = max(retries.backOffEnd, message.due) }
            }
        }
        live[position] = message
    }

    /// Whether the message gets ten more attempts, because its retries were short and the limit is only the default.
    private func getsExtraAttempts(_ message: Message, _ reason: ReturnReason, wasFetched: Bool) -> Bool {
        guard rules.deliveryLimit == 20, !rules.hasExplicitDefaultLimit,
            rules.delayedRetry == .refused,
            !rules.singleActiveConsumer, message.group == 0, (21...30).contains(message.failures)
        else { return false }
        guard message.failures == 21, reason.isFailure else { return true }
        return reason == .refused && (wasFetched ? attachedConsumers.isEmpty : servesOneAtATime)
    }

    private func retryDelay(after failures: UInt32, _ reason: ReturnReason) -> UInt64 {
        switch rules.delayedRetry {
        case .all: break
        case .failed where reason.isFailure: break
        case .returned where !reason.isFailure: break
        case .refused where reason == .refused: return DelayedRetryRule.delay(afterRefusals: failures) ?? 0
        default: return 0
        }
        return min(rules.delayedRetryMin * UInt64(max(1, failures)), rules.delayedRetryMax ?? rules.delayedRetryMin)
    }

    /// Handles a rejection without requeue.
    mutating func discard(_ position: UInt64) {
        guard rules.hasDeadLetterExchange, live[position]?.death == nil else { return end(position, as: .discarded) }
        live[position]?.location = .waiting
        live[position]?.isRejected = true
        live[position]?.death = .rejected
    }

    mutating func purge() {
        for (position, message) in live where message.reservation == nil {
            guard case .waiting = message.location, message.death == nil, !message.isOverLimit else { continue }
            // Messages that had expired or exceeded the length limit are dead letters already.
            if message.expiry <= time, wait(of: position) != nil { continue }
            if isDeadLetter(position) { continue }
            end(position, as: .purged)
        }
    }

    /// Whether the state machine holds the message as a dead letter after this entry.
    private mutating func isDeadLetter(_ position: UInt64) -> Bool {
        switch wait(of: position) {
        case .dead: true
        case .held(let consumer): consumers[consumer]?.takesDeadLetters ?? false
        case .ready, .delayed, .reserved, nil: false
        }
    }

    // MARK: Dead letters

    /// Returns why the message cannot be dead-lettered for `reason`, or nil if it can.
    func blockingReason(for reason: DeathReason, of message: Message) -> String? {
        switch reason {
        case .rejected: message.isRejected ? nil : "no consumer rejected it"
        case .expired: message.expiry <= time ? nil : "its TTL had \(message.expiry - time) ms left"
        case .maxlen:
            rules.overflow == .dropHead && (rules.maxLength != nil || rules.maxLengthBytes != nil)
                ? nil : "the queue drops nothing"
        case .deliveryLimit: message.isOverLimit ? nil : "it failed \(message.failures) times"
        }
    }

    /// Compares the state of every message in the state machine with the model, after an entry.
    mutating func reconcile() {
        var hasDropped = false
        // The lowest position is reported, whatever the order of the dictionary.
        var firstViolation: (position: UInt64, invariant: String, detail: String)?
        for (position, message) in live {
            let wait = wait(of: position)
            if case .held(let consumer, _) = message.location {
                if wait != .held(consumer) {
                    recordViolation("exclusive assignment", "\(consumer) lost it", position, &firstViolation)
                }
                continue
            }
            if message.reservation != nil {
                if wait != .reserved {
                    recordViolation("reservations", "it is no longer reserved", position, &firstViolation)
                }
                continue
            }
            switch wait {
            case .reserved: recordViolation("reservations", "it should not be reserved", position, &firstViolation)
            case nil:
                guard !rules.hasDeadLetterExchange, message.death == nil, !message.isOverLimit else {
                    recordViolation("no loss", "it is gone", position, &firstViolation)
                    continue
                }
                if blockingReason(for: .expired, of: message) != nil {
                    if let objection = blockingReason(for: .maxlen, of: message) {
                        recordViolation("no loss", "it is gone, but \(objection)", position, &firstViolation)
                    }
                    hasDropped = true
                }
                end(position, as: .dropped)
                records.dropped += 1
            case .dead(let reason):
                guard message.death == nil else { continue }
                if let objection = blockingReason(for: reason, of: message) {
                    recordViolation(
                        "dead letters", "it was dead-lettered as \(reason), but \(objection)", position, &firstViolation
                    )
                }
                if reason == .maxlen { hasDropped = true }
                live[position]?.death = reason
            case .held(let consumer):
                recordViolation("exclusive assignment", "\(consumer) has it unseen", position, &firstViolation)
            case .delayed:
                if message.due < time { recordViolation("delays", "it is still delayed", position, &firstViolation) }
            case .ready:
                if message.group == 0, let fault = order.violation(ifWaiting: message, at: message.place ?? position) {
                    recordViolation(fault, "it was skipped", position, &firstViolation)
                }
                if message.death != nil || message.isOverLimit {
                    recordViolation("dead letters", "it waits for consumers again", position, &firstViolation)
                }
                if message.due > time { recordViolation("delays", "it is ready too early", position, &firstViolation) }
            }
        }
        if let firstViolation, let message = live[firstViolation.position] {
            fail(firstViolation.invariant, "message \(message.stamp.message): \(firstViolation.detail)")
        } else if let firstViolation {
            fail(firstViolation.invariant, firstViolation.detail)
        }
        checkLength(hasDropped: hasDropped)
    }

    mutating func checkDropsAreCounted() {
        guard case let count = machine.traffic.removals.droppedOrPurged, count != records.dropped else { return }
        fail("removals are counted", "\(records.dropped) messages were dropped or purged, and \(count) are counted")
    }

    /// Compares all message positions with the state machine's, in time proportional to the queue's length.
    mutating func compareAll() {
        let expected = live.keys.sorted()
        let machinePositions = machine.liveMessages().map { QueueModel.position($0.index, Int($0.ordinal)) }
        if expected != machinePositions { fail("no loss", "the machine's messages are not the model's") }
    }

    private func recordViolation(
        _ invariant: String, _ detail: String, _ position: UInt64,
        _ firstViolation: inout (position: UInt64, invariant: String, detail: String)?
    ) {
        if firstViolation.map({ position < $0.position }) ?? true { firstViolation = (position, invariant, detail) }
    }

    /// Checks that a `drop-head` queue keeps its length limit, and drops no more than necessary.
    private mutating func checkLength(hasDropped: Bool) {
        guard rules.overflow == .dropHead, let limit = rules.maxLength else { return }
        let ready = UInt64(machine.messagesReady)
        if ready > limit || hasDropped && !mayHaveDroppedMidEntry && rules.maxLengthBytes == nil && ready < limit {
            fail(
                "length limits",
                "\(ready) messages are ready, the limit is \(limit)\(hasDropped ? ", and some were dropped" : "")")
        }
    }

    /// Checks that a queue's own dead letters do not make it refuse an incoming one.
    mutating func checkRefusal(ofDeadLetter stamp: MessageStamp) {
        guard rules.maxLengthBytes == nil, let limit = rules.maxLength else { return }
        let liveCount = live.values.count { $0.death == nil }
        if liveCount < limit {
            fail(
                "length limits",
                "dead letter \(stamp.message) was refused with \(liveCount) messages in the queue, "
                    + "the limit is \(limit)")
        }
    }

    // MARK: Deliveries

    /// - Parameter isLast: whether the delivery happens at the end of the entry, after all of its commands.
    mutating func deliver(_ delivery: Delivery, isLast: Bool, toOperator: Bool = false) {
        let id = delivery.consumer
        guard let consumer = consumers[id], consumer.isAttached, sessions[id.session] != nil else {
            return fail("exclusive assignment", "\(id) was given a message and is not attached")
        }
        guard delivery.firstNumber == consumer.nextNumber else {
            return fail("delivery numbers", "\(id) got \(delivery.firstNumber) and was due \(consumer.nextNumber)")
        }
        if consumer.takesDeadLetters != (delivery.deliveryRecord.death != nil) {
            fail("dead letters", "\(id) was given a message that is not for it")
        }
        if rules.singleActiveConsumer, id.number != 0, !consumer.takesDeadLetters {
            if !active.yields(to: id, of: consumer.priority, rules, consumers) {
                fail("single active consumer", "\(id) received a message while \(active) was the active consumer")
            }
            active = ActiveConsumer(id: id)
        }
        for offset in 0..<Int(delivery.count) {
            let number = delivery.firstNumber + UInt64(offset)
            let position = Position(index: delivery.index, ordinal: Int(delivery.firstOrdinal) + offset).rawValue
            guard var message = live[position] else {
                return fail("ack durability", "\(id) was given a message that was settled, dropped or never there")
            }
            if case .held(let holder, _) = message.location {
                return fail("exclusive assignment", "\(id) was given message \(message.stamp.message) of \(holder)")
            }
            check(message, delivery.deliveryRecord)
            if id.number != 0 && !consumer.takesDeadLetters { checkRetry(of: message, number: number, to: id) }
            if !consumer.takesDeadLetters { checkAssignment(of: message, at: position, toOperator: toOperator) }
            if let death = delivery.deliveryRecord.death {
                message.death = death
                message.holdsGroup = false
            } else if message.group == 0, !order.give(message, at: position, isLast: isLast) {
                fail("FIFO", "message \(message.stamp.message) came late")
            }
            if let key = message.job, message.death == nil { work.jobs.noteDelivery(of: key, at: position) }
            message.location = .held(id, number: number)
            message.wasDelivered = true
            records.assignments[message.stamp.message, default: 0] += 1
            if consumer.creditLimit != nil && !message.isAnnotated {
                credit.unannotated.insert(.init(tag: consumer.tag, message: message.stamp.message))
            }
            live[position] = message
            consumers[id]?.held[number] = position
            let receiver = Receiver(node: id.session.gateway.node, incarnation: id.session.incarnation)
            if receivers[message.stamp.message]?.last != receiver {
                receivers[message.stamp.message, default: []].append(receiver)
            }
        }
        consumers[id]?.nextNumber += UInt64(delivery.count)
        if let limit = consumer.creditLimit, consumer.nextNumber + UInt64(delivery.count) - 1 > limit {
            fail("link credit", "\(id) was given messages beyond the delivery number \(limit)")
        }
        if let consumer = consumers[id], id.number != 0, consumer.held.count > Int(consumer.prefetch) + consumer.blocked
        {
            fail("credit", "\(id) holds \(consumer.held.count) messages, its prefetch limit is \(consumer.prefetch)")
        }
    }

    private mutating func check(_ message: Message, _ record: DeliveryRecord) {
        let name = "message \(message.stamp.message)"
        if message.failures != record.deliveryCount {
            fail("delivery count", "\(name) failed \(message.failures) times, not \(record.deliveryCount)")
        }
        if let reason = record.death {
            if message.death == nil, let objection = blockingReason(for: reason, of: message) {
                fail("dead letters", "\(name) was dead-lettered as \(reason), but \(objection)")
            }
            return
        }
        if message.death != nil || message.isOverLimit { fail("dead letters", "\(name) was delivered again") }
        if message.wasDelivered != record.redelivered { fail("redelivered flag", "\(name): \(record.redelivered)") }
        if message.expiry < time { fail("time to live", "\(name) was delivered \(time - message.expiry) ms late") }
        if message.expiry <= message.requeuedAt {
            fail("time to live", "\(name) was requeued when its TTL had ended, and delivered again")
        }
        if message.due > time { fail("delays", "\(name) was delivered \(message.due - time) ms early") }
    }
}

/// Checks that messages are delivered by priority, and then by age. Requeued messages are older than all undelivered
/// ones, except delayed ones.
struct ReadyOrder {
    static let defaultPriority: UInt8 = 4

    /// By priority, the last message that left the queue for the first time.
    private var last: [UInt8: UInt64] = [:]
    private var lowestDeliveredPriority: UInt8?
    /// The lowest priority among the first-time deliveries at the end of the entry, and its last position.
    private var lowestFirstDelivery: (priority: UInt8, position: UInt64)?

    mutating func resetDeliveredPriorities() {
        lowestDeliveredPriority = nil
        lowestFirstDelivery = nil
    }

    /// Records a delivery, and returns false if a newer message of the same priority has overtaken it.
    mutating func give(_ message: QueueModel.Message, at position: UInt64, isLast: Bool) -> Bool {
        if isLast { lowestDeliveredPriority = min(lowestDeliveredPriority ?? .max, message.priority) }
        guard !message.isReturned else { return true }
        if isLast, lowestFirstDelivery.map({ message.priority <= $0.priority }) ?? true {
            lowestFirstDelivery = (message.priority, position)
        }
        let previous = last.updateValue(position, forKey: message.priority)
        return previous.map { $0 < position } ?? true
    }

    /// Returns the invariant that a message violates by still being ready after the entry's deliveries.
    func violation(ifWaiting message: QueueModel.Message, at position: UInt64) -> String? {
        if let lowestDeliveredPriority, message.priority > lowestDeliveredPriority { return "priorities" }
        guard message.isReturned, let lowestFirstDelivery, message.priority >= lowestFirstDelivery.priority,
            position < lowestFirstDelivery.position
        else { return nil }
        return "returned messages first"
    }
}

struct ActiveConsumer: CustomStringConvertible {
    var id: ConsumerID?
    /// Whether the consumer's node has been unreachable since its last delivery.
    private(set) var wasSuspended = false

    init(id: ConsumerID? = nil) { self.id = id }

    /// Whether the consumer `next` may get messages now.
    func yields(
        to next: ConsumerID, of priority: Int32, _ rules: QueueRules, _ consumers: [ConsumerID: QueueModel.Consumer]
    ) -> Bool {
        guard let id, id != next, !wasSuspended, let old = consumers[id], old.isAttached else { return true }
        // Except in classic queues, a consumer of higher priority takes over once the active one holds nothing.
        return old.held.isEmpty && priority > old.priority && !rules.isClassic
    }

    mutating func suspended(_ node: NodeID) { if id?.session.gateway.node == node { wasSuspended = true } }

    var description: String { id.map { "\($0)" } ?? "nobody" }
}
