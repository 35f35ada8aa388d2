extension QueueMachine {
    /// Whether a new message would be assigned without another settlement.
    package var hasEligibleConsumer: Bool { activeSlot.map { consumers[$0].isEligible } ?? (firstEligible != nil) }

    /// The number of consumers that could take a message now. Negative priorities are excluded, because federation
    /// links consume with one: two queues that federate each other must not pass messages back and forth.
    package var waitingConsumerCount: Int {
        consumers.indices.count { slot in
            !consumers[slot].isGone && consumers[slot].isEligible && consumers[slot].options.priority >= 0
                && !consumers[slot].options.takesDeadLetters && (activeSlot ?? slot) == slot
        }
    }
}
