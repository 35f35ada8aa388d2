import Primitives

/// A consumer's state for speculative delivery, which releases 0.4.0 and 0.5.0 had: their leaders sent a consumer its
/// next messages before its acks were committed. It remains to apply their logs, snapshots and gateways' commands.
///
/// Such a leader sent only messages that the queue was certain to assign, and they stayed ready until then. A new
/// leader cannot know how many its predecessor sent, so its first entry *reserves* all that may have been sent.
/// Reserved messages are listed as ready, but no command can change or remove them. The state ends with the consumer's
/// session, and so with the upgrade of its node.
struct Lookahead: Sendable, Equatable {
    static let largestLimit: UInt32 = 256
    /// Lookahead is off above this prefetch limit.
    static let largestPrefetch: UInt32 = 32

    /// The maximum number of messages that the leader may send speculatively.
    var limit: UInt16 = 0
    /// How many of the consumer's last unsettled messages are reserved, and not yet delivered.
    var reserved: UInt16 = 0
    /// Whether another consumer has received later messages. If released, the reserved ones are marked redelivered.
    var hasLaterDelivery = false
}

extension Lookahead {
    func encode(into writer: inout ByteWriter) {
        writer.write(limit)
        writer.write(reserved)
        writer.write((hasLaterDelivery ? 1 : 0) as UInt8)
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let (limit, reserved): (UInt16, UInt16) = (try reader.read(), try reader.read())
        let hasLaterDelivery = try reader.readFlags(below: 2) != 0
        guard (limit == 0) != (reserved == 0), max(limit, reserved) <= Lookahead.largestLimit,
            reserved > 0 || !hasLaterDelivery
        else { throw .invalid("lookahead") }
        self.init(limit: limit, reserved: reserved, hasLaterDelivery: hasLaterDelivery)
    }
}

extension QueueMachine {
    /// The number of messages that a `Lookahead` has reserved. They are reported as ready.
    package var messagesReservedAhead: Int { rotation.reservingSlot.map { Int(consumers[$0].lookahead.reserved) } ?? 0 }
    var runsReservedAhead: [MessageRun] { rotation.reservingSlot.map { consumers[$0].reservedRuns } ?? [] }

    /// The index of the consumer that qualifies for speculative delivery: it is certain to get the oldest messages of
    /// the highest priority, however much time passes.
    private mutating func lookaheadSlot() -> Int? {
        guard !backlog.ready.isEmpty,
            let slot = rules.singleActiveConsumer ? activeSlot : soleConsumerSlot,
            consumers[slot].mayLookAhead, rotation.reservingSlot == nil, !isSealed, !isLimited,
            backlog.ready.isPredictable, backlog.delayed.count == 0, backlog.reserved.count == 0,
            backlog.jobs.count == 0, rules.messageTTL == nil, rules.maxLength == nil,
            rules.maxLengthBytes == nil
        else { return nil }
        let priority = consumers[slot].options.priority
        let hasHigherPriorityConsumer =
            attachedConsumerCount > 1 && consumers.contains { $0.isAttached && $0.options.priority > priority }
        return hasHigherPriorityConsumer ? nil : slot
    }

    private var soleConsumerSlot: Int? {
        guard attachedConsumerCount == 1 else { return nil }
        return consumers.firstIndex { $0.isAttached && !$0.options.takesDeadLetters }
    }

    /// Settles messages and immediately delivers the next ones, because the session's next command may settle those.
    @inline(never)
    mutating func settleWithLookahead(_ numbers: ClosedRange<UInt64>, of slot: Int, into effects: inout [QueueEffect]) {
        let last = min(numbers.upperBound, consumers[slot].firstReserved - 1)
        guard numbers.lowerBound <= last else { return }
        settle(slot, numbers.lowerBound...last)
        let reserved = Int(consumers[slot].lookahead.reserved)
        guard reserved > 0 else { return lookaheadSlot() == slot ? serve(into: &effects) : () }
        invariant(rotation.reservingSlot == slot, "only one consumer has reserved messages")
        let count = min(reserved, consumers[slot].credit(exempting: reserved))
        guard count > 0 else { return }
        let first = consumers[slot].firstReserved
        for run in consumers[slot].unsettled.parts(in: first...first + UInt64(count - 1)) {
            effects.append(.deliver(consumers[slot].delivery(of: run)))
        }
        traffic.delivered += UInt64(count)
        consumers[slot].lookahead.reserved -= UInt16(count)
        if count == reserved { clearReservation(of: slot) }
    }

    // MARK: A change of leader

    /// Reserves every message that the former leader may have sent to the consumer, under the same delivery numbers.
    mutating func reserveLookaheadMessages() {
        guard let slot = lookaheadSlot() else { return }
        var count = min(Int(consumers[slot].lookahead.limit), backlog.ready.firstLevelCount)
        consumers[slot].lookahead = Lookahead(reserved: UInt16(count))
        rotation.reservingSlot = slot
        unsettledCount += count
        while count > 0, let run = backlog.ready.popFirst(limit: count) {
            consumers[slot].unsettled.append(UnsettledRun(number: consumers[slot].nextNumber, messages: run))
            consumers[slot].nextNumber += UInt64(run.count)
            count -= Int(run.count)
        }
    }

    /// Releases the reserved messages if the consumer's own session sends any command but a publish or a settlement. No
    /// former leader has delivered beyond such a command. Called before each command during a reservation.
    @inline(never)
    mutating func endReservation(before command: Command, from session: SessionID) {
        guard let slot = rotation.reservingSlot, session == consumers[slot].id.session else { return }
        switch command {
        case .enqueue, .settle: break
        default:
            releaseReservation(of: slot)
            addToRotation(slot)
        }
    }

    /// Releases a lost consumer's reserved messages. It may have seen them, so they are marked redelivered, but their
    /// delivery counts do not rise.
    mutating func releaseLostReservation(of slot: Int) {
        guard rotation.reservingSlot == slot else { return }
        consumers[slot].lookahead.hasLaterDelivery = true
        releaseReservation(of: slot)
    }

    /// Returns the reserved messages to the ready set. Their delivery numbers are not reused.
    private mutating func releaseReservation(of slot: Int) {
        let numbers = consumers[slot].firstReserved...consumers[slot].nextNumber
        var runs: [MessageRun] = []
        consumers[slot].unsettled.remove(numbers) { runs.append($0.messages) }
        for var run in runs {
            unsettledCount -= Int(run.count)
            run.state.redelivered = consumers[slot].lookahead.hasLaterDelivery
            backlog.ready.insert(run)
        }
        clearReservation(of: slot)
    }

    private mutating func clearReservation(of slot: Int) {
        consumers[slot].lookahead = Lookahead()
        rotation.reservingSlot = nil
    }
}

extension Consumer {
    /// The delivery number of the first reserved message, or the next delivery number if none is reserved.
    var firstReserved: UInt64 { nextNumber - UInt64(lookahead.reserved) }

    var reservedRuns: [MessageRun] { unsettled.runs(in: firstReserved...nextNumber) }

    var holdsAllReservedMessages: Bool {
        reservedRuns.reduce(0) { $0 + Int($1.count) } == lookahead.reserved
    }

    fileprivate var mayLookAhead: Bool {
        lookahead.limit > 0 && prefetch <= Lookahead.largestPrefetch && unsettled.count <= prefetch && !isSuspended
            && pausedUntil == 0 && poisonCandidate == 0 && !options.usesCredit && options.link == 0
    }
}

extension ReadySet {
    /// Whether the next messages were never delivered, and stay in the queue until they are.
    fileprivate var isPredictable: Bool { returned.count == 0 && expiringCount == 0 && !hasGroups }

    /// The number of never-delivered messages of the highest priority.
    fileprivate var firstLevelCount: Int {
        guard let level = otherLevels.first, defaultLevel.count == 0 || level.priority > ReadySet.defaultPriority else {
            return defaultLevel.count
        }
        return level.fresh.count
    }
}
