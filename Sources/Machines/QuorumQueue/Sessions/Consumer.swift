/// The state of a consumer. Consumer 0 of a session holds the messages that the session fetched with `get`.
struct Consumer: Sendable {
    let id: ConsumerID
    var options: ConsumerOptions
    /// The effective prefetch limit; at least 1.
    var prefetch: UInt32
    /// The next delivery number. It never decreases.
    var nextNumber: UInt64 = 1
    /// The highest delivery number that it may get, if `options.usesCredit` is set.
    var creditLimit: UInt64 = 0
    /// Bounded by the prefetch limit at the time of delivery, except for consumer 0 and blocked dead letters.
    var unsettled = UnsettledRuns()
    /// The delivery number of the suspect for which it was paused, as long as it holds that message; otherwise 0.
    var suspect: UInt64 = 0
    /// It gets no messages before this wall time in milliseconds; 0 unless it is paused.
    var pausedUntil: UInt64 = 0
    /// False after a detach, and always false for consumer 0.
    var isAttached: Bool
    var isSuspended = false
    /// Whether the consumer is in the rotation (`ServiceQueue`).
    var isQueued = false
    /// Whether the slot is free.
    var isGone = false
    /// The number of auto-ack gets that the gateway has yet to settle. For statistics only, and not replicated.
    var autoAckGets: UInt32 = 0

    init(id: ConsumerID, options: ConsumerOptions, prefetch: UInt32, isAttached: Bool) {
        self.id = id
        self.options = options
        self.prefetch = prefetch
        self.isAttached = isAttached
    }

    /// How many more messages the consumer may receive.
    var credit: Int { pausedUntil == 0 ? credit(exempting: 0) : 0 }

    /// - Parameter exempt: how many of its messages do not count against the prefetch.
    @inline(__always)
    func credit(exempting exempt: Int) -> Int {
        let available = max(0, Int(prefetch) &+ exempt - unsettled.count)
        guard options.usesCredit else { return available }
        return min(available, Int(creditLimit + 1 - min(creditLimit + 1, nextNumber)))
    }

    /// Whether it can be served now.
    var isEligible: Bool { isAttached && !isSuspended && credit > 0 }

    /// Ends the pause for a suspect that it no longer holds.
    mutating func reviewSuspect() {
        guard unsettled.parts(in: suspect...suspect).isEmpty else { return }
        suspect = 0
        pausedUntil = 0
    }

    /// Returns copies of unsettled deliveries for the session's consumer 0, with `numbers` shifted to start at `first`.
    func copies(of numbers: ClosedRange<UInt64>, numberedFrom first: UInt64) -> [Delivery] {
        unsettled.parts(in: numbers).map { run in
            var copy = delivery(of: run)
            copy.consumer = ConsumerID(session: id.session, number: 0)
            copy.firstNumber = first + (run.number - numbers.lowerBound)
            return copy
        }
    }

    func delivery(of run: UnsettledRun) -> Delivery {
        Delivery(
            consumer: id, firstNumber: run.number, index: run.messages.first.index,
            firstOrdinal: run.messages.first.ordinal, count: run.count, history: run.messages.state.history,
            isForLink: options.link != 0)
    }
}
