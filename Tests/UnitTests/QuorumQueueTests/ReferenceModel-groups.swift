import Primitives
import QuorumQueue

// Message groups, delivery limits and pausing. The model recomputes all group state from the list of messages.
extension ReferenceModel {
    struct GroupingState {
        var pausedUntil: UInt64 = 0
        /// The time, in nanoseconds, at which each group's token bucket was empty. Key 0 is the queue's own bucket.
        var emptyAt: [UInt32: Int] = [:]
        /// Groups that are otherwise equal are served in this order.
        var groupOrder: [UInt32] = []
        var regroupedAt: UInt64 = 0
        /// Whether the queue groups its messages, or has groups left over.
        var hasGroups = false
    }

    var isGrouping: Bool { rules.limits.grouping != 0 }

    func concurrency(of group: UInt32) -> Int {
        let noLimit = !isGrouping || group == 0 || group == MessageGroup.keyless || rules.limits.groupConcurrency == 0
        return noLimit ? .max : Int(rules.limits.groupConcurrency)
    }

    func isFull(_ group: UInt32) -> Bool {
        isGrouping && group != 0 && rules.limits.groupMaxLength != 0
            && messages.count { $0.group == group && $0.isReady } >= rules.limits.groupMaxLength
    }

    mutating func prepare(for limits: DeliveryLimits) {
        if limits.rate == 0 { groupingState.emptyAt[0] = nil }
        guard limits.grouping != rules.limits.grouping else { return }
        groupingState.regroupedAt = now
        groupingState.hasGroups = true
    }

    /// Ends the delays that are over at the beginning of an entry.
    mutating func endDueDelays() {
        if groupingState.hasGroups, !isGrouping,
            !messages.contains(where: { $0.group != 0 && ($0.isReady || $0.countsTowardsConcurrency) })
        {
            groupingState.hasGroups = false
            groupingState.regroupedAt = 0
        }
        let previousHeads = groupHeads
        let due = messages.indices.filter { messages[$0].due ?? .max <= now }
            .sorted { (messages[$0].due ?? 0, $0) < (messages[$1].due ?? 0, $1) }
        for at in due {
            messages[at].due = nil
            messages[at].isReturned = true
        }
        addToRotation(due.map { messages[$0].id }, behind: previousHeads)
    }

    // MARK: Rates

    /// Returns the nanoseconds needed to earn one delivery and a whole burst. Group 0 stands for the queue.
    private func tokenRate(of group: UInt32) -> (spacing: Int, window: Int)? {
        let rate = Int(group == 0 ? rules.limits.rate : isGrouping ? rules.limits.groupRate : 0)
        guard rate > 0 else { return nil }
        let spacing = (Int(rules.limits.interval) * 1_000_000 + rate - 1) / rate
        let burst = group == 0 ? Int(rules.limits.burst) : 1
        return (spacing, spacing * max(burst, (25_000_000 + spacing - 1) / spacing))
    }

    private func hasToken(_ group: UInt32) -> Bool {
        guard let tokenRate = tokenRate(of: group), let emptyAt = groupingState.emptyAt[group] else { return true }
        return emptyAt + tokenRate.spacing <= Int(now) * 1_000_000
    }

    mutating func spendToken(_ group: UInt32) {
        guard let (spacing, window) = tokenRate(of: group) else { return }
        let earliest = Int(now) * 1_000_000 - window
        let emptyAt = groupingState.emptyAt[group] ?? earliest
        let isOnSchedule = earliest - emptyAt <= min(spacing / 2, 100_000_000)
        groupingState.emptyAt[group] = (isOnSchedule ? emptyAt : earliest) + spacing
    }

    /// Whether the pause and the limits of the whole queue allow a delivery.
    var mayDeliver: Bool {
        let limit = Int(rules.limits.maxUnacknowledged)
        return groupingState.pausedUntil <= now && hasToken(0)
            && (limit == 0 || messages.count(where: \.isInProgress) < limit)
    }

    // MARK: Turns

    mutating func moveToEndOfRotation(_ group: UInt32) {
        guard group != 0 else { return }
        groupingState.hasGroups = true
        groupingState.groupOrder = groupingState.groupOrder.filter { $0 != group } + [group]
    }

    /// Appends groups to the round-robin order if these messages are their first ready ones.
    mutating func addToRotation(_ ids: [MessageID], behind previousHeads: [UInt32: Int]) {
        guard !ids.isEmpty else { return }
        var knownGroups = Set(previousHeads.keys)
        let ready = messages.filter { $0.group != 0 && $0.isReady }
        for id in ids {
            if let group = ready.first(where: { $0.id == id })?.group, knownGroups.insert(group).inserted {
                moveToEndOfRotation(group)
            }
        }
    }

    /// Moves the groups of messages that consumers are about to release to the end of the round-robin order. Each
    /// consumer releases its failed messages first.
    mutating func release(failed: Set<MessageID> = [], where matches: (Message) -> Bool) {
        guard groupingState.hasGroups else { return }
        let released = messages.compactMap { message -> (ConsumerID, Int, UInt64, UInt32)? in
            guard let holder = message.holder, message.isInProgress, matches(message) else { return nil }
            return (holder, failed.contains(message.id) ? 0 : 1, message.number, message.group)
        }
        for (_, _, _, group) in released.sorted(by: <) { moveToEndOfRotation(group) }
    }

    // MARK: The next message

    /// The oldest ready message of each group.
    var groupHeads: [UInt32: Int] {
        guard groupingState.hasGroups else { return [:] }
        var groupHeads: [UInt32: Int] = [:]
        for at in messages.indices.reversed() where messages[at].group != 0 && messages[at].isReady {
            groupHeads[messages[at].group] = at
        }
        return groupHeads
    }

    func isEligible(group: UInt32) -> Bool {
        hasToken(group) && messages.count { $0.group == group && $0.countsTowardsConcurrency } < concurrency(of: group)
    }

    /// The backlog from before grouping began or ended goes first.
    private func front(or grouped: Int?) -> Int? { isGrouping ? front() ?? grouped : grouped ?? front() }

    var nextDropped: Int? { front(or: groupHeads.values.min()) }

    /// The message that is delivered next. If no group is eligible, only an operator can take it.
    var nextAssigned: Int? {
        let ranks = groupHeads.map { group, at -> [Int] in
            let isNew = messages[at].id.index.rawValue >= groupingState.regroupedAt
            let held = messages.count { $0.group == group && $0.isInProgress }
            let rotationPosition = groupingState.groupOrder.firstIndex(of: group) ?? 0
            let isFromLink = messages[at].deliveryRecord.redelivered && messages[at].deliveryRecord.acquiredCount == 0
            let classes: [Int] = [!isEligible(group: group), !isFromLink, isNew].map { $0 ? 1 : 0 }
            return classes + [
                -Int(messages[at].priority), held, isRetriedFirst(messages[at]) ? 0 : 1, rotationPosition, at,
            ]
        }
        let best = ranks.min { $0.lexicographicallyPrecedes($1) }
        if isBacklogInRotation, let best, best[best.count - 2] < groupingState.groupOrder.firstIndex(of: 0) ?? -1 {
            return best.last
        }
        return front(or: best?.last)
    }

    private func isRetriedFirst(_ message: Message) -> Bool {
        let returns = message.deliveryRecord.acquiredCount
        let isDelayed = rules.delayedRetry == .all && rules.delayedRetryMin > 0
        return version >= 7 && isGrouping && (returns == 1 || returns > 1 && isDelayed)
    }

    private var isBacklogInRotation: Bool {
        version >= 7 && isGrouping && rules.limits.groupConcurrency != 1
            && groupHeads.keys.contains { isEligible(group: $0) }
    }

    /// Moves the group of the message that is about to be assigned to the end of the round-robin order. Messages
    /// without a group count as group 0.
    mutating func moveToEndOfRotation(serving at: Int) {
        guard messages[at].group == 0, isBacklogInRotation else { return moveToEndOfRotation(messages[at].group) }
        groupingState.groupOrder = groupingState.groupOrder.filter { $0 != 0 } + [0]
    }
}
