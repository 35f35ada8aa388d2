// AMQP 1.0 link credit. It is expressed as the highest delivery number that a consumer may receive. That number is
// absolute, so it cannot drift when a command is repeated or the leader changes.
extension QueueMachine {
    /// Sets a consumer's AMQP 1.0 link credit. With `drains`, the consumer is served now and gives up unused credit.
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
        record(
            .drained(through: last, ready: UInt64(backlog.ready.count)), at: index, sequence: sequence, into: &effects)
    }

    /// The single active consumer, if it uses AMQP 1.0 link credit. Only such consumers are told that they are active.
    var activeCreditConsumer: ConsumerID? {
        guard let slot = activeSlot, consumers[slot].options.usesCredit else { return nil }
        return consumers[slot].id
    }

    /// Reports a change of the single active consumer caused by the log entry being applied.
    func reportActiveConsumerChange(formerly previousActive: ConsumerID?, into effects: inout [QueueEffect]) {
        let currentActive = activeCreditConsumer
        guard currentActive != previousActive else { return }
        if let previousActive { effects.append(.activity(previousActive, isActive: false)) }
        if let currentActive { effects.append(.activity(currentActive, isActive: true)) }
    }

    /// Returns the state of an AMQP 1.0 consumer for the client's node, which may have missed updates.
    ///
    /// - Parameter received: the last delivery number that the client's node has received.
    /// - Returns: nil for other consumers. No delivery up to `skippedThrough` will be sent any more.
    package func creditStatus(of consumer: ConsumerID, received: UInt64) -> (skippedThrough: UInt64, isActive: Bool)? {
        guard let index = openSessionIndex(consumer.session),
            let slot = sessions[index].slot(of: consumer.number), consumers[slot].options.usesCredit
        else { return nil }
        let next = deliveries(to: consumer, after: received).first?.firstNumber ?? consumers[slot].nextNumber
        return (next - 1, activeSlot == slot)
    }
}
