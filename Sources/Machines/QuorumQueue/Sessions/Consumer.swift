/// The state of a consumer. Consumer 0 of a session holds the messages that the session fetched with `get`.
struct Consumer: Sendable {
    let id: ConsumerID
    var options: ConsumerOptions
    /// The effective prefetch limit; at least 1.
    var prefetch: UInt32
    /// The next delivery number. It never decreases.
    var nextNumber: UInt64 = 1
    /// The highest delivery number that the consumer's AMQP 1.0 link credit allows, if `options.usesCredit` is set.
    var creditLimit: UInt64 = 0
    /// The unsettled messages. The prefetch limit bounds them, except for `basic.get` and unforwardable dead letters.
    var unsettled = UnsettledRuns()
    /// The delivery number of the suspected poison message that the consumer holds in isolation; 0 if there is none.
    var poisonCandidate: UInt64 = 0
    /// The consumer gets no messages before this wall time in milliseconds; 0 unless it is paused.
    var pausedUntil: UInt64 = 0
    /// The deliveries up to this number that the consumer had not settled were requeued while its node was unreachable.
    var reclaimedThrough: UInt64 = 0
    /// How many of those the client may still be working on. They keep their places in the prefetch limit.
    var reclaimedCount: UInt32 = 0
    /// False once the consumer is cancelled, and always false for the `basic.get` pseudo-consumer.
    var isAttached: Bool
    var isSuspended = false
    /// Whether the consumer is in the round-robin delivery order (`ConsumerRotation`).
    var isQueued = false
    /// Whether the consumer was deleted, so that its array element can be reused.
    var isGone = false
    /// The number of auto-ack `basic.get` messages that are not settled yet. For statistics only, and not replicated.
    var autoAckGets: UInt32 = 0
    var lookahead = Lookahead()

    /// How many more messages the consumer may receive.
    var credit: Int { pausedUntil == 0 ? credit(exempting: 0) : 0 }

    /// How many more messages the consumer may receive if `exemptCount` unsettled ones are exempt from its prefetch.
    @inline(__always)
    func credit(exempting exemptCount: Int) -> Int {
        let available = max(0, Int(prefetch) &+ exemptCount &- Int(reclaimedCount) - unsettled.count)
        guard options.usesCredit else { return available }
        return min(available, Int(creditLimit + 1 - min(creditLimit + 1, nextNumber)))
    }

    var isEligible: Bool { isAttached && !isSuspended && credit > 0 }

    /// Unpauses the consumer once it no longer holds the suspected poison message.
    mutating func resumeIfPoisonCandidateSettled() {
        guard unsettled.parts(in: poisonCandidate...poisonCandidate).isEmpty else { return }
        poisonCandidate = 0
        pausedUntil = 0
    }

    /// Copies unsettled deliveries for resending. The copies are numbered from `first`, under consumer 0 (`basic.get`).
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
            firstOrdinal: run.messages.first.ordinal, count: run.count,
            deliveryRecord: run.messages.state.deliveryRecord,
            isForShovelOrFederation: options.link != 0, deadLetterOffset: run.messages.state.deadLetterOffset)
    }
}
