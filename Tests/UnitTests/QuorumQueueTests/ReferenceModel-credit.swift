import Primitives
import QuorumQueue

// Consumers with credit, and the commands that AMQP 1.0 needs.
extension ReferenceModel {
    func usesCredit(_ id: ConsumerID) -> Bool { sessions[id.session]?.consumers[id.number]?.creditLimit != nil }

    mutating func setCredit(_ limit: UInt64, drains: Bool, of id: ConsumerID, _ sequence: UInt64) {
        guard usesCredit(id) else { return }
        sessions[id.session]?.consumers[id.number]?.creditLimit = limit
        addToRoundRobin(id)
        guard drains else { return }
        serve()
        let last = (sessions[id.session]?.consumers[id.number]?.next ?? 1) - 1
        sessions[id.session]?.consumers[id.number]?.creditLimit = last
        record(.drained(through: last, ready: UInt64(readyCount)), id.session, sequence)
    }

    mutating func annotate(_ numbers: ClosedRange<UInt64>, of id: ConsumerID, with annotations: [Annotation]) {
        for at in messages.indices where messages[at].holder == id && numbers.contains(messages[at].number) {
            for annotation in annotations {
                messages[at].annotations.removeAll { $0.key == annotation.key }
                messages[at].annotations.append(annotation)
            }
            while messages[at].annotations.size > Annotation.sizeLimit { messages[at].annotations.removeFirst() }
        }
    }

    var activeWithCredit: ConsumerID? { active.flatMap { usesCredit($0) ? $0 : nil } }

    /// A consumer with credit is told whether it is active, so the choice does not wait for a message.
    mutating func activateWithoutMessage() {
        let eligible = roundRobinOrder.filter(isEligible)
        let next = eligible.first { priority($0) == eligible.map(priority).max() }
        if activeWithCredit != nil || next.map(usesCredit) == true { activate() }
    }

    mutating func reportActivity(formerly former: ConsumerID?) {
        guard activeWithCredit != former else { return }
        if let former { effects.append(.activity(former, isActive: false)) }
        if let current = activeWithCredit { effects.append(.activity(current, isActive: true)) }
    }
}
