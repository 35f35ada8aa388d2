// Consumers with credit, whose gateway names the highest delivery number that they may get. The number is absolute, so
// it cannot drift when a command is repeated or the leader changes.
extension QueueMachine {
    /// - Parameter drains: the consumer is served now, and then gives up the credit that it could not use.
    mutating func setCredit(
        _ limit: UInt64, drains: Bool, of number: UInt32, at index: Int, sequence: UInt64,
        into effects: inout [QueueEffect]
    ) {
        guard let slot = sessions[index].slot(of: number), consumers[slot].options.usesCredit else { return }
        consumers[slot].creditLimit = limit
        addToRotation(slot)
        guard drains else { return }
        serve(into: &effects)
        let last = consumers[slot].nextNumber - 1
        consumers[slot].creditLimit = last
        record(.drained(through: last, ready: UInt64(ready.count)), at: index, sequence: sequence, into: &effects)
    }

    /// The single active consumer, if it uses credit. Only such consumers are told whether they are active.
    var activeCreditConsumer: ConsumerID? {
        guard let slot = activeSlot, consumers[slot].options.usesCredit else { return nil }
        return consumers[slot].id
    }

    /// Reports a change of the single active consumer since the start of the entry.
    func reportActivity(formerly former: ConsumerID?, into effects: inout [QueueEffect]) {
        let current = activeCreditConsumer
        guard current != former else { return }
        if let former { effects.append(.activity(former, isActive: false)) }
        if let current { effects.append(.activity(current, isActive: true)) }
    }

    /// What the gateway of a consumer with credit may have missed while it was not attached to a leader.
    ///
    /// - Parameter received: the last delivery number that the gateway has.
    /// - Returns: nil for other consumers. No delivery up to `skippedThrough` will be sent any more.
    package func creditStatus(of consumer: ConsumerID, received: UInt64) -> (skippedThrough: UInt64, isActive: Bool)? {
        let index = sessionIndex(of: consumer.session)
        guard index < sessions.count, sessions[index].id == consumer.session,
            let slot = sessions[index].slot(of: consumer.number), consumers[slot].options.usesCredit
        else { return nil }
        let next = deliveries(to: consumer, after: received).first?.firstNumber ?? consumers[slot].nextNumber
        return (next - 1, activeSlot == slot)
    }
}
