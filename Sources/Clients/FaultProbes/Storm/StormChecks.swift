package import Bench
import Primitives

/// What a storm checks beyond its ledger: each queue's rule, and that no send is delivered again after the broker has
/// processed its acknowledgement.
package struct StormChecks: Sendable {
    /// Indexed by queue.
    private var rules: [any StormRule]
    /// The sends whose acknowledgement the broker is known to have processed, by connection.
    private var settled: [UInt32: BitSet] = [:]
    package private(set) var acksUndone: UInt64 = 0
    package private(set) var ruleViolations: UInt64 = 0
    /// Dead letters by reason, including duplicates.
    package private(set) var deadLetterCounts: [String: UInt64] = [:]
    /// The first violations, one line each.
    package private(set) var notes: [String] = []

    package init(rules: [any StormRule]) { self.rules = rules }

    package mutating func deliver(_ delivery: StormDelivery, queue: Int) {
        if !rules[queue].repeatsAfterAck(redelivered: delivery.redelivered) {
            checkUnsettled(delivery.send, "delivered", queue)
        }
        apply(in: queue, to: delivery.send) { $0.deliver(delivery) }
    }

    package mutating func record(_ deadLetter: StormDeadLetter, queue: Int) {
        deadLetterCounts[deadLetter.reason, default: 0] += 1
        checkUnsettled(deadLetter.send, "dead-lettered (\(deadLetter.reason))", queue)
        apply(in: queue, to: deadLetter.send) { $0.recordDeadLetter(deadLetter) }
        rules[queue].acknowledge(deadLetter.send)
    }

    /// Records that the broker has processed the acknowledgement of a send.
    package mutating func settle(_ send: Send) { settled[send.connection, default: BitSet()].insert(send.sequence) }

    /// Tells a queue's rule of an event, and counts the violation that it returns.
    package mutating func apply(in queue: Int, to send: Send? = nil, _ event: (inout any StormRule) -> String?) {
        guard let violation = event(&rules[queue]) else { return }
        ruleViolations += 1
        note(violation, send, queue)
    }

    package mutating func update(_ queue: Int, _ event: (inout any StormRule) -> Void) { event(&rules[queue]) }

    private mutating func checkUnsettled(_ send: Send, _ verb: String, _ queue: Int) {
        guard settled[send.connection]?.contains(send.sequence) == true else { return }
        acksUndone += 1
        note("\(verb) after its ack", send, queue)
    }

    private mutating func note(_ violation: String, _ send: Send?, _ queue: Int) {
        let name = send.map { ": send \($0.sequence) of connection \($0.connection)" } ?? ""
        if notes.count < 20 { notes.append("queue \(queue): \(violation)\(name)") }
    }
}
