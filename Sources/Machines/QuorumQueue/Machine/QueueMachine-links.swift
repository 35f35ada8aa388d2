import Primitives

// The queue as the target and as the source of shovels and federation links.
extension QueueMachine {
    /// Stores one message from a shovel or federation link, unless the queue has it already or must refuse it.
    ///
    /// - Parameter store: stores the message, and returns false if the queue is full.
    mutating func enqueue(
        fromLink options: PublishOptions, in context: CommandContext, at sessionIndex: Int,
        into effects: inout [QueueEffect],
        store: (inout QueueMachine, inout [QueueEffect]) -> Bool
    ) {
        guard let id = options.publishingID, let index = publishers.links.index(of: id.publisher) else {
            return record(.rejected(.full), at: sessionIndex, sequence: context.sequence - 1, into: &effects)
        }
        let mayRepeat = options.mayRepeat && !planted(.shovelRepeatStored)
        switch publishers.links.records[index].decideAdmission(
            id.number, mayRepeat: mayRepeat, from: context.id, at: time)
        {
        case .drop: break
        case .refuse: record(.rejected(.full), at: sessionIndex, sequence: context.sequence - 1, into: &effects)
        case .store:
            if store(&self, &effects) {
                publishers.links.records[index].remember(id.number)
            } else {
                publishers.links.records[index].isBlocked = !planted(.refusedMessageOvertaken)
            }
        }
    }

    /// Detaches the old consumers of a shovel or federation link that has reconnected. Their unsettled messages must be
    /// redelivered first, and the queue may not notice for a long time that their connection is dead.
    mutating func replaceConsumers(of link: UInt64, into effects: inout [QueueEffect]) {
        let slots = sessions.flatMap { $0.consumers.map { Int($0.slot) } }.filter { consumers[$0].options.link == link }
        for slot in slots where !planted(.oldShovelConsumerKept) {
            takeAll(from: slot, .unused)
            if consumers[slot].isAttached { effects.append(.consumerGone(consumers[slot].id)) }
            detach(slot)
        }
    }

    /// Requeues messages that a shovel or federation link holds, in their original order. No application has seen them,
    /// so the requeue is neither counted as a delivery nor delayed.
    mutating func requeue(_ numbers: ClosedRange<UInt64>, fromLink slot: Int) {
        var runs: [MessageRun] = []
        consumers[slot].unsettled.remove(numbers) { run in
            runs.append(run.messages)
            runs[runs.count - 1].state.redelivered = true
        }
        unsettledCount -= runs.reduce(0) { $0 + Int($1.count) }
        for run in runs where run.state.death != nil || !expireIfDue(run) { backlog.ready.insert(run) }
    }
}
