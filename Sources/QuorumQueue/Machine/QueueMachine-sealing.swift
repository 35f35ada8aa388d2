import Primitives

// A queue that is deleted only if nothing in it is needed: that it is so, and that it stays so, is decided in its log.
extension QueueMachine {
    /// Closes the queue for good if the conditions hold. It takes nothing from then on, and the metadata delete it.
    mutating func seal(_ conditions: SealConditions) -> Outcome {
        let isFull = conditions.contains(.ifEmpty)
        let letters = conditions.contains(.ifDeadLettersForwarded) ? leavingLetters : 0
        let unready = conditions.contains(.ignoringHeld) ? unheldCount : otherCount
        let (waiting, others) = isFull ? (ready.count, unready) : (0, letters)
        let users = conditions.contains(.ifUnused) ? attachedConsumers : 0
        guard waiting + others + users == 0 else {
            return .inUse(ready: UInt64(waiting), others: UInt64(others), consumers: UInt64(users))
        }
        isSealed = true
        return .sealed(ready: UInt64(ready.count))
    }

    /// Dead letters that are to be published elsewhere and are not there yet.
    public var leavingLetters: Int { rules.hasDeadLetterExchange ? deadLetters.count + deadLettersInFlight : 0 }

    /// Delayed messages and dead letters.
    private var unheldCount: Int { delayed.count + deadLetters.count + deadLettersInFlight }

    /// Messages that wait for something else than a consumer, or that one has. What was given away with automatic
    /// acknowledgement is on its way out, and would end with the queue; it does not count before version 4.
    private var otherCount: Int {
        consumers.reduce(delayed.count + deadLetters.count) {
            $1.options.autoAck && version < 4 ? $0 : $0 + $1.unsettled.count
        }
    }
}
