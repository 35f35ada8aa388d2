import Primitives

// Peeking at ready messages. They keep their order and remain available to consumers.
extension QueueMachine {
    /// Sends copies of peeked messages to the session, like `basic.get` deliveries. The messages stay in the queue.
    mutating func deliverPeeked(_ messages: [MessageRun], at index: Int, into effects: inout [QueueEffect]) {
        guard !messages.isEmpty else { return }
        let slot = sessions[index].slot(of: 0) ?? addBasicGetConsumer(at: index)
        for run in messages {
            let peekedRun = UnsettledRun(number: consumers[slot].nextNumber, messages: run)
            consumers[slot].nextNumber += UInt64(run.count)
            effects.append(.deliver(consumers[slot].delivery(of: peekedRun)))
        }
    }
}
