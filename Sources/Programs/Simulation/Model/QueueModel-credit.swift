import Primitives
import QuorumQueue

/// The model's state of the consumers that use AMQP 1.0 credit. Their tags are unique in a run.
struct CreditRecords {
    struct Assignment: Hashable {
        var tag: String
        var message: UInt64
    }

    var attached: [String: ConsumerID] = [:]
    /// For each consumer, the number of entries before its latest drain that found no further message.
    var emptyDrains: [String: Int] = [:]
    /// The deliveries of messages that had no annotation from the outcome `modified`.
    var unannotated: Set<Assignment> = []
}

// Consumers with credit, and the commands of the outcome `modified`.
extension QueueModel {
    func hasCredit(consumerNamed tag: String) -> Bool {
        guard let id = credit.attached[tag], let consumer = consumers[id] else { return false }
        return consumer.creditLimit ?? 0 >= consumer.nextNumber
    }

    mutating func setCredit(_ limit: UInt64, of id: ConsumerID) {
        if consumers[id]?.creditLimit != nil { consumers[id]?.creditLimit = limit }
    }

    /// Checks the answer to a drain, after the deliveries that precede it, and withdraws the remaining credit.
    mutating func drain(_ id: ConsumerID, through: UInt64, ready: UInt64) {
        guard let consumer = consumers[id], let limit = consumer.creditLimit, through == consumer.nextNumber - 1 else {
            return fail("drains", "\(id) was drained through \(through), which is not its last delivery")
        }
        if ready > 0 && !work.isUsed && isServed(id) {
            fail("drains", "\(id) lost its credit while \(ready) messages were ready")
        }
        if ready == 0 || through < limit { credit.emptyDrains[consumer.tag] = counts.count - 1 }
        consumers[id]?.creditLimit = through
    }

    /// Whether the queue must give the consumer a message if it has one.
    func isServed(_ id: ConsumerID) -> Bool {
        guard let consumer = consumers[id], consumer.isAttached, consumer.capacity > 0 else { return false }
        return !suspended.contains(id.session) && !rules.singleActiveConsumer
            && violation(ifDeliveringTo: consumer) == nil
    }

    mutating func annotate(_ numbers: ClosedRange<UInt64>, of id: ConsumerID, with annotations: [Annotation]) {
        guard annotations.contains(where: { $0.key == Bytes(SimulatedAMQP10Receiver.annotationKey) }) else { return }
        for (number, position) in consumers[id]?.held ?? [:] where numbers.contains(number) {
            live[position]?.isAnnotated = true
        }
    }

    /// A consumer with credit can become the single active one without getting a message.
    mutating func applyActivity(_ changes: [(id: ConsumerID, isActive: Bool)]) {
        for (id, isActive) in changes.reversed() {
            guard isActive else {
                if active.id == id { active = ActiveConsumer() }
                continue
            }
            if !active.yields(to: id, of: consumers[id]?.priority ?? 0, rules, consumers) {
                fail("single active consumer", "\(id) was reported as active while \(active) was")
            }
            if active.id != id { active = ActiveConsumer(id: id) }
        }
    }

    mutating func checkCredit() {
        if !work.isUsed, machine.messagesReady > 0,
            let id = credit.attached.values.filter(isServed).min()
        {
            fail("credit is used", "\(id) has credit while \(machine.messagesReady) messages are ready")
        }
        if live.isEmpty && !machine.backlog.annotations.isEmpty {
            fail("annotations", "an empty queue keeps annotations")
        }
    }
}
