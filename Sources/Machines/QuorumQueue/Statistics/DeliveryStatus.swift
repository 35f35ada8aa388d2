public import Primitives

/// The limits and pauses that keep a queue's ready messages from its consumers, as of its last log entry.
public struct DeliveryStatus: Hashable, Sendable {
    public var limits = DeliveryLimits()
    /// The end of the pause; nil unless the queue is paused.
    public var pausedUntil: WallTime?
    /// Whether the queue's delivery rate is used up.
    public var isRateLimited = false
    public var isAtUnacknowledgedLimit = false
    /// The groups that have ready messages.
    public var groups = 0
    /// The groups whose next message may be delivered.
    public var eligibleGroups = 0
    /// The groups that wait only for their own rate.
    public var rateLimitedGroups = 0
    /// The groups in which a parked message uses a slot.
    public var parkedGroups = 0
    /// The ready messages of the groups that are not eligible.
    public var blockedMessages = 0

    public init() {}
}

/// The state of one message group, for diagnostics.
public struct GroupSummary: Hashable, Sendable {
    public var id: UInt32
    public var waiting: Int
    public var unacknowledged: Int
    public var retrying: Int
    public var parked: Int
    public var isRateLimited: Bool
    /// A parked message of the group, or else its next one. The queue stores only hashes, so read the key from it.
    public var sample: MessageID
}

/// The longest, parked and blocked message groups, for operators. Each list is sorted by waiting messages, descending.
public struct NotableGroups: Hashable, Sendable {
    public var longest: [GroupSummary] = []
    public var parked: [GroupSummary] = []
    /// Groups whose waiting messages are blocked by a concurrency or rate limit, not by a parked message.
    public var blocked: [GroupSummary] = []

    public init() {}
}

extension QueueMachine {
    /// The state of the pause, the limits and the groups. The cost does not depend on the number of groups.
    public var deliveryStatus: DeliveryStatus {
        var status = DeliveryStatus()
        status.limits = rules.limits
        status.pausedUntil = pausedUntil
        status.isRateLimited = rateAllowance == 0
        status.isAtUnacknowledgedLimit = unacknowledgedAllowance == 0
        guard backlog.ready.hasGroups else { return status }
        let totals = backlog.ready.groups.totals
        status.groups = backlog.ready.groups.order.count
        status.eligibleGroups = totals.eligibleGroups
        status.rateLimitedGroups = backlog.ready.groups.throttled.count
        status.parkedGroups = totals.parkedGroups
        status.blockedMessages = totals.waiting - totals.deliverable
        return status
    }

    /// Returns up to `limit` groups of each kind, in time proportional to the groups and the dead letters.
    public func notableGroups(limit: Int) -> NotableGroups {
        var result = NotableGroups()
        guard backlog.ready.hasGroups else { return result }
        let groups = backlog.ready.groups
        var parked: [UInt32: Position] = [:]
        func recordParked(_ run: MessageRun) { if run.state.holdsGroup { parked[run.state.group] = run.first } }
        backlog.reserved.forEach(recordParked)
        backlog.deadLetters.forEach(recordParked)
        for (index, record) in groups.table.records.enumerated() where record.waiting > 0 || record.parked > 0 {
            let hasSlot = record.slots < groups.concurrency(of: record.id)
            let summary = GroupSummary(
                id: record.id, waiting: record.waiting, unacknowledged: Int(record.held),
                retrying: Int(record.retrying),
                parked: Int(record.parked), isRateLimited: record.waiting > 0 && hasSlot && !record.isEligible,
                sample: (parked[record.id] ?? groups.next(of: index).run.first).messageID)
            func insertRanked(in list: inout [GroupSummary]) {
                let position = list.partitioningIndex { ($0.waiting, summary.id) < (summary.waiting, $0.id) }
                guard position < limit else { return }
                list.insert(summary, at: position)
                if list.count > limit { list.removeLast() }
            }
            if record.waiting > 0 { insertRanked(in: &result.longest) }
            if record.parked > 0 {
                insertRanked(in: &result.parked)
            } else if !record.isEligible {
                insertRanked(in: &result.blocked)
            }
        }
        return result
    }
}
