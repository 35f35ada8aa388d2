// Requeueing the messages of consumers that have gone, and replacing consumers whose node is unreachable.
extension QueueMachine {
    /// Removes a lost consumer's unsettled messages. The caller must then call `requeueFromLostConsumers`.
    ///
    /// Not every prefetched message counts as a failed delivery: only suspected poison messages do, or else the oldest.
    /// All messages fetched with `basic.get` count, because the client asked for each one in order to work on it.
    mutating func takeFromLostConsumer(_ numbers: ClosedRange<UInt64> = 1...CommandLimits.number, from slot: Int) {
        releaseLostReservation(of: slot)
        guard behaviour.replacesLostConsumers else { return take(numbers, from: slot, .failed) }
        guard !consumers[slot].options.takesDeadLetters else { return take(numbers, from: slot, .unused) }
        let heldRuns = consumers[slot].unsettled.parts(in: numbers)
        guard let oldestNumber = heldRuns.first?.number else { return }
        let isBasicGetConsumer = consumers[slot].id.number == 0
        let poisonCandidates = heldRuns.filter { rules.isPoisonCandidate($0.messages.state) }.map {
            $0.number...$0.end - 1
        }
        let failedRanges =
            isBasicGetConsumer ? [numbers] : poisonCandidates.isEmpty ? [oldestNumber...oldestNumber] : poisonCandidates
        swap(&scratch.failedRunsToRequeue, &scratch.runsToRequeue)
        for range in failedRanges { take(range, from: slot, .failed, isLost: !isBasicGetConsumer) }
        swap(&scratch.failedRunsToRequeue, &scratch.runsToRequeue)
        take(numbers, from: slot, .unused, isLost: true)
    }

    /// Requeues the messages that `takeFromLostConsumer` has collected from consumers that have gone.
    mutating func requeueFromLostConsumers() {
        guard behaviour.replacesLostConsumers else { return requeueCollectedMessages(.failed) }
        swap(&scratch.failedRunsToRequeue, &scratch.runsToRequeue)
        requeueCollectedMessages(.failed)
        swap(&scratch.failedRunsToRequeue, &scratch.runsToRequeue)
        requeueCollectedMessages(.unused)
    }

    /// Resolves a conflict over exclusive access by detaching the existing consumers, if all of them are on unreachable
    /// nodes. Those nodes are notified if they return.
    /// - Returns: whether the new consumer may attach.
    mutating func resolveExclusivity(for options: ConsumerOptions, into effects: inout [QueueEffect]) -> Bool {
        guard exclusiveSlot != nil || options.exclusive && attachedConsumerCount > 0 else { return true }
        guard behaviour.replacesLostConsumers else { return false }
        // Iterate by session to stay deterministic: the order of the `consumers` array differs between replicas.
        let slots = sessions.flatMap { $0.consumers.map { Int($0.slot) } }.filter {
            consumers[$0].isAttached && !consumers[$0].options.takesDeadLetters
        }
        guard slots.allSatisfy({ consumers[$0].isSuspended }) else { return false }
        for slot in slots { takeFromLostConsumer(from: slot) }
        requeueFromLostConsumers()
        for slot in slots {
            effects.append(.consumerGone(consumers[slot].id))
            detach(slot)
        }
        return true
    }
}
