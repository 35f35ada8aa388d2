import Primitives

/// What the machine keeps of a consumer, or of what a session took with `get` (number 0).
struct Consumer: Sendable {
    let id: ConsumerID
    var options: ConsumerOptions
    /// Most messages held at a time; at least 1.
    var prefetch: UInt32
    /// The number of the next delivery; never goes back.
    var nextNumber: UInt64 = 1
    /// The highest delivery number that it may get, if `options.usesCredit` is set.
    var creditLimit: UInt64 = 0
    /// Never more than the prefetch was when they were delivered; of number 0 without bound.
    var unsettled = UnsettledRuns()
    /// The delivery number of the suspect for which it was paused, as long as it holds that message; otherwise 0.
    var suspect: UInt64 = 0
    /// It gets no messages before this wall time in milliseconds; 0 unless it is paused.
    var pausedUntil: UInt64 = 0
    /// False once detached; number 0 never is.
    var isAttached: Bool
    var isSuspended = false
    /// Whether it stands in the service queue.
    var isQueued = false
    /// Whether the slot is free.
    var isGone = false
    /// Messages of `get` that the gateway will settle by itself. It is for statistics, and no part of the state.
    var autoAckGets: UInt32 = 0

    init(id: ConsumerID, options: ConsumerOptions, prefetch: UInt32, isAttached: Bool) {
        self.id = id
        self.options = options
        self.prefetch = prefetch
        self.isAttached = isAttached
    }

    /// Messages it may still be given.
    var credit: Int { pausedUntil == 0 ? credit(exempting: 0) : 0 }

    /// - Parameter exempt: how many of its messages do not count against the prefetch.
    @inline(__always)
    func credit(exempting exempt: Int) -> Int {
        let room = max(0, Int(prefetch) &+ exempt - unsettled.count)
        guard options.usesCredit else { return room }
        return min(room, Int(creditLimit + 1 - min(creditLimit + 1, nextNumber)))
    }

    /// Whether it can be served now.
    var isEligible: Bool { isAttached && !isSuspended && credit > 0 }

    /// Ends the pause for a suspect that it no longer holds.
    mutating func reviewSuspect() {
        guard unsettled.parts(in: suspect...suspect).isEmpty else { return }
        suspect = 0
        pausedUntil = 0
    }

    /// Deliveries of held messages to the session's consumer 0, in which `first` stands for the first of `numbers`.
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
