import Primitives
import QuorumQueue

/// The model's state of a queue's message groups, delivery limits and pause.
struct WorkRecords {
    /// Whether the queue has ever had groups, limits or a pause.
    var isUsed = false
    var pausedUntil: UInt64 = 0
    /// How far the queue's time is ahead of the clock by which clients give times.
    var clockLead: UInt64 = 0
    var keys = KeyRecords()
    var jobs = JobRecords()
    var stored: [(stamp: MessageStamp, group: UInt32)] = []
    /// The group of each delivery of the current entry that counts towards the rates.
    var assigned: [UInt32] = []
    /// The last change of the limits. The rates are checked from the next entry on.
    var changed = (index: LogIndex.zero, time: UInt64(0))
    var queueRate = RateRecord()
    var groupRates: [UInt32: RateRecord] = [:]
}

/// Checks that the deliveries in any period exceed the rate by at most one burst, rounded up.
struct RateRecord {
    private var count = 0
    /// A delivery's lead is how far it is ahead of an even schedule. The worst period begins at the smallest lead.
    private var smallestLead = Int.max
    private(set) var lastTime: UInt64?

    /// Records a delivery, and returns whether all periods that end with it keep the rate.
    mutating func admit(at time: UInt64, rate: UInt32, interval: UInt32, burst: UInt32) -> Bool {
        guard rate > 0 else { return true }
        let (rate, interval) = (Int(rate), Int(interval))
        let lead = count * interval - Int(time) * rate
        count += 1
        lastTime = time
        smallestLead = min(smallestLead, lead)
        // A burst covers at least 25 ms.
        return lead - smallestLead < max(Int(burst), (25 * rate + interval - 1) / interval) * interval
    }
}

// The invariants of groups, limits and pauses. They hold for any choice among the eligible groups.
extension QueueModel {
    private var groupRate: UInt32 { rules.limits.grouping == 0 ? 0 : rules.limits.groupRate }

    func concurrency(of group: UInt32) -> Int {
        let isUngrouped = rules.limits.grouping == 0 || group == 0 || group == MessageGroup.keyless
        return isUngrouped || rules.limits.groupConcurrency == 0 ? .max : Int(rules.limits.groupConcurrency)
    }

    /// Whether a group may be full. Within an entry, the model may deliver a message earlier than the queue did.
    func mayRefuse(_ options: PublishOptions) -> Bool {
        guard rules.limits.grouping != 0, rules.limits.groupMaxLength != 0 else { return false }
        // A transaction is refused if any of its groups lacks room.
        return options.isInTransaction
            || options.group != 0
                && live.values.count { $0.group == options.group && !$0.hasEnded } >= rules.limits.groupMaxLength
    }

    func isReady(_ message: Message) -> Bool { message.reservation == nil && status(of: message) == .ready }

    private func usesSlot(_ message: Message) -> Bool {
        switch status(of: message) {
        case .ready: message.reservation != nil
        case .delayed: message.wasDelivered
        case .unacknowledged: true
        case .parked: message.holdsGroup
        }
    }

    // MARK: Commands

    mutating func noteLimitsChanged() {
        work.isUsed = true
        work.changed = (applied, time)
        work.queueRate = RateRecord()
        work.groupRates = [:]
    }

    /// Requeues or deletes the parked messages of a queue without a dead-letter exchange.
    mutating func unpark(revives: Bool) {
        for (position, parked) in live where parked.hasEnded && !parked.isHeld && parked.reservation == nil {
            if revives { revive(parked, at: position) } else { end(position, as: .purged) }
        }
    }

    mutating func revive(_ parked: Message, at position: UInt64) {
        deadLetters.notePossibleDeath(of: parked)
        var message = Message(stamp: parked.stamp, wasDelivered: true, priority: parked.priority, isReturned: true)
        message.group = parked.group
        message.isAnnotated = parked.isAnnotated
        message.place = parked.place
        live[position] = message
    }

    // MARK: Deliveries

    /// Returns the invariant that forbids another delivery from a group, apart from the rates.
    private func violation(ifServing group: UInt32) -> String? {
        if work.pausedUntil > time { return "pauses" }
        let limit = Int(rules.limits.maxUnacknowledged)
        if limit != 0, live.values.count(where: { $0.isHeld && !$0.hasEnded }) >= limit {
            return "unacknowledged limit"
        }
        return live.values.count { $0.group == group && usesSlot($0) } < concurrency(of: group) ? nil : "group slots"
    }

    /// Returns the invariant that forbids the delivery of a message now, apart from the rates.
    mutating func violation(ifAssigning position: UInt64, toOperator: Bool) -> String? {
        guard work.isUsed, let message = live[position] else { return nil }
        if message.hasEnded { return "dead letters" }
        if message.reservation != nil { return "reservations" }
        if !toOperator, let invariant = violation(ifServing: message.group) { return invariant }
        guard message.group != 0 else { return nil }
        for (older, other) in live where other.group == message.group && isReady(other) {
            guard (other.place ?? older) < (message.place ?? position) else { continue }
            // The model learns only after the entry which messages have expired or were dropped.
            let mayBeDeadLettered =
                blockingReason(for: .expired, of: other) == nil || blockingReason(for: .maxlen, of: other) == nil
            guard mayBeDeadLettered, mayHaveLeft(older) else { return "group order" }
        }
        return nil
    }

    private mutating func mayHaveLeft(_ position: UInt64) -> Bool {
        switch wait(of: position) {
        case .dead, nil: true
        // The consumer of dead letters may attach later in the entry.
        case .held(let id): consumers[id]?.takesDeadLetters ?? true
        case .ready, .delayed, .reserved: false
        }
    }

    mutating func checkAssignment(of message: Message, at position: UInt64, toOperator: Bool) {
        if let invariant = violation(ifAssigning: position, toOperator: toOperator) {
            fail(invariant, "message \(message.stamp.message) of group \(message.group) was delivered")
        }
        if !toOperator { work.assigned.append(message.group) }
    }

    // MARK: After an entry

    mutating func checkRates() {
        guard work.changed.index != applied else { return }
        let (limits, time, groupRate) = (rules.limits, time, groupRate)
        for group in work.assigned {
            if !work.queueRate.admit(at: time, rate: limits.rate, interval: limits.interval, burst: limits.burst) {
                fail("delivery rates", "the queue exceeded \(limits)")
            }
            if group != 0,
                !work.groupRates[group, default: RateRecord()]
                    .admit(at: time, rate: groupRate, interval: limits.interval, burst: 1)
            {
                fail("delivery rates", "group \(group) exceeded \(limits)")
            }
        }
    }

    /// Checks that no consumer waits while a message may be delivered.
    mutating func checkProgress() {
        func hasEarnedDelivery(_ record: RateRecord?, _ rate: UInt32) -> Bool {
            rate == 0 || (time - (record?.lastTime ?? work.changed.time)) * UInt64(rate) > rules.limits.interval
        }
        guard hasEarnedDelivery(work.queueRate, rules.limits.rate) else { return }
        let eligibleGroups = Set(live.values.lazy.map(\.group)).filter { group in
            live.values.contains { $0.group == group && isReady($0) } && violation(ifServing: group) == nil
                && (group == 0 || hasEarnedDelivery(work.groupRates[group], groupRate))
        }
        guard let group = eligibleGroups.min() else { return }
        let idleConsumers = consumers.filter { $1.isAttached && $0.number != 0 && !$1.takesDeadLetters && isServed($0) }
        if let id = idleConsumers.keys.min() {
            fail("credit is used", "\(id) has credit while group \(group) is eligible")
        }
    }

    /// Under a limit, a consumer of higher priority can become the single active one without getting a message.
    mutating func forgetOutrankedActive() {
        guard !rules.isClassic, let current = active.id.flatMap({ consumers[$0] }), current.held.isEmpty,
            consumers.values.contains(where: { $0.isAttached && $0.priority > current.priority })
        else { return }
        active = ActiveConsumer()
    }
}
