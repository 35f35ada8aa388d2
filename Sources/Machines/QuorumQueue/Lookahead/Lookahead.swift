import Primitives

/// A consumer's permission to be sent its next messages before its acknowledgements are committed.
///
/// The leader sends what the queue is sure to assign (``DeliveryForecast``), so the messages stay ready. A new leader
/// cannot know how far its predecessor got. Its first entry therefore *reserves* all that may have been sent.
/// Like those of a move, reserved messages are listed as ready, and no command can change or remove them.
package struct Lookahead: Sendable, Equatable {
    package static let largestLimit: UInt32 = 256
    /// A consumer with a higher prefetch count has enough to do during a commit.
    package static let largestPrefetch: UInt32 = 32

    /// How many messages the leader may send ahead.
    var limit: UInt16 = 0
    /// How many of the consumer's last unsettled messages are reserved, and not yet delivered.
    var reserved: UInt16 = 0
    /// Whether somebody else has got later messages, so that the reserved ones can no longer be first deliveries.
    var isOvertaken = false
}

extension Lookahead {
    func encode(into writer: inout ByteWriter) {
        writer.write(limit)
        writer.write(reserved)
        writer.write((isOvertaken ? 1 : 0) as UInt8)
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let (limit, reserved): (UInt16, UInt16) = (try reader.read(), try reader.read())
        let isOvertaken = try reader.readFlags(below: 2) != 0
        guard (limit == 0) != (reserved == 0), max(limit, reserved) <= Lookahead.largestLimit,
            reserved > 0 || !isOvertaken
        else { throw .invalid("lookahead") }
        self.init(limit: limit, reserved: reserved, isOvertaken: isOvertaken)
    }
}

extension QueueMachine {
    /// The messages that a `Lookahead` has reserved count as ready.
    package var messagesReservedAhead: Int { service.reservingSlot.map { Int(consumers[$0].lookahead.reserved) } ?? 0 }
    var runsReservedAhead: [MessageRun] { service.reservingSlot.map { consumers[$0].reservedRuns } ?? [] }

    /// The consumer to which a leader may send ahead: one that is sure to get the oldest messages of the highest
    /// priority, however much time passes. The commands that a forecast passes over leave this result unchanged.
    mutating func lookaheadSlot() -> Int? {
        guard !backlog.ready.isEmpty,
            let slot = rules.singleActiveConsumer ? activeSlot : soleConsumer,
            consumers[slot].mayLookAhead, service.reservingSlot == nil, !isSealed, !isLimited,
            backlog.ready.isPredictable, backlog.delayed.count == 0, backlog.reserved.count == 0,
            backlog.jobs.count == 0, rules.messageTTL == nil, rules.maxLength == nil,
            rules.maxLengthBytes == nil
        else { return nil }
        let priority = consumers[slot].options.priority
        let hasRival =
            attachedConsumers > 1 && consumers.contains { $0.isAttached && $0.options.priority > priority }
        return hasRival ? nil : slot
    }

    private var soleConsumer: Int? {
        guard attachedConsumers == 1 else { return nil }
        return consumers.firstIndex { $0.isAttached && !$0.options.takesDeadLetters }
    }

    /// Settles, and delivers at once what that makes room for, because the session's next command may refer to it.
    @inline(never)
    mutating func settleAhead(_ numbers: ClosedRange<UInt64>, of slot: Int, into effects: inout [QueueEffect]) {
        let last = min(numbers.upperBound, consumers[slot].firstReserved - 1)
        guard numbers.lowerBound <= last else { return }
        settle(slot, numbers.lowerBound...last)
        let reserved = Int(consumers[slot].lookahead.reserved)
        guard reserved > 0 else { return lookaheadSlot() == slot ? serve(into: &effects) : () }
        let count = min(reserved, consumers[slot].credit(exempting: reserved))
        guard count > 0 else { return }
        let first = consumers[slot].firstReserved
        for run in consumers[slot].unsettled.parts(in: first...first + UInt64(count - 1)) {
            effects.append(.deliver(consumers[slot].delivery(of: run)))
        }
        traffic.delivered += UInt64(count)
        consumers[slot].lookahead.reserved -= UInt16(count)
        if count == reserved { forgetReservation(of: slot) }
    }

    // MARK: A change of leader

    /// Gives the consumer every message that the former leader may have sent it, under the same delivery numbers.
    mutating func reserveAhead() {
        guard let slot = lookaheadSlot(), !planted(.forgetsLookahead) else { return }
        var count = min(Int(consumers[slot].lookahead.limit), backlog.ready.firstLevel.fresh.count)
        consumers[slot].lookahead = Lookahead(reserved: UInt16(count))
        service.reservingSlot = slot
        unsettledCount += count
        while count > 0, let run = backlog.ready.popFirst(limit: count) {
            consumers[slot].unsettled.append(
                UnsettledRun(number: consumers[slot].nextNumber, messages: run))
            consumers[slot].nextNumber += UInt64(run.count)
            count -= Int(run.count)
        }
    }

    /// Runs before each command while messages are reserved.
    ///
    /// A forecast ends at any command but a publish or a settlement. When such a command of the consumer's own session
    /// arrives, no former leader has sent the rest of the reservation, or ever will.
    @inline(never)
    mutating func endReservation(before command: Command, from session: SessionID) {
        guard let slot = service.reservingSlot, session == consumers[slot].id.session else { return }
        switch command {
        case .enqueue, .settle: break
        default:
            releaseReservation(of: slot)
            addToRotation(slot)
        }
    }

    /// A consumer that is lost may have seen its reserved messages, but they do not count as attempts.
    mutating func loseReservation(of slot: Int) {
        guard service.reservingSlot == slot else { return }
        consumers[slot].lookahead.isOvertaken = true
        releaseReservation(of: slot)
    }

    /// The delivery numbers are not used again.
    private mutating func releaseReservation(of slot: Int) {
        let numbers = consumers[slot].firstReserved...consumers[slot].nextNumber
        var runs: [MessageRun] = []
        consumers[slot].unsettled.remove(numbers) { runs.append($0.messages) }
        for var run in runs {
            unsettledCount -= Int(run.count)
            run.state.redelivered = consumers[slot].lookahead.isOvertaken
            backlog.ready.insert(run)
        }
        forgetReservation(of: slot)
    }

    private mutating func forgetReservation(of slot: Int) {
        consumers[slot].lookahead = Lookahead()
        service.reservingSlot = nil
    }
}

extension Consumer {
    /// The next delivery number if nothing is reserved.
    var firstReserved: UInt64 { nextNumber - UInt64(lookahead.reserved) }

    var reservedRuns: [MessageRun] { unsettled.runs(in: firstReserved...nextNumber) }

    var holdsItsReservation: Bool {
        reservedRuns.reduce(0) { $0 + Int($1.count) } == lookahead.reserved
    }

    fileprivate var mayLookAhead: Bool {
        lookahead.limit > 0 && prefetch <= Lookahead.largestPrefetch && unsettled.count <= prefetch && !isSuspended
            && pausedUntil == 0 && poisonCandidate == 0 && !options.usesCredit && options.link == 0
    }
}

extension ReadySet {
    /// Whether the next messages are those of `firstLevel`, and stay in the queue until they are delivered.
    fileprivate var isPredictable: Bool { returned.count == 0 && expiringCount == 0 && !hasGroups }

    /// The never-delivered messages of the highest priority.
    var firstLevel: Level {
        if let highest = others.first, usual.count == 0 || highest.priority > ReadySet.defaultPriority {
            return highest
        }
        return Level(priority: ReadySet.defaultPriority, fresh: usual)
    }
}
