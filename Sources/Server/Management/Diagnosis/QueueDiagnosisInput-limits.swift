// Findings for ready messages that a pause, a delivery limit or a message group withholds from consumers.
extension QueueDiagnosisInput {
    /// The maximum number of groups that one finding names.
    static let namedGroups = 3

    /// The conditions that stop the queue or some of its groups.
    var holds: [Finding] { [pause, parkedGroups, fullGroups].compactMap(\.self) }

    /// The limits that currently delay messages. More consumers would not get those messages sooner.
    var limitFindings: [Finding] {
        guard ready > 0, !work.numbers.isPaused else { return [] }
        return [unacknowledgedLimit, rateLimit].compactMap(\.self) + groupLimitFindings
    }

    /// Settings that do not have the effect that their author probably expects.
    var groupSettingFindings: [Finding] {
        guard let source = work.groupBy else {
            guard !work.groupSettings.isEmpty else { return [] }
            let names = work.groupSettings.joined(separator: ", ")
            return [Finding(.noGroupKey, "The queue has no group-by, so it ignores \(names)")]
        }
        guard work.numbers.groups == 1, work.groups.first?.isKeyless == true else { return [] }
        let sentence = "All ready messages lack the key of group-by '\(source)', so no order per key applies to them"
        return [Finding(.noGroupKey, sentence)]
    }

    /// Names the longest groups of a backlog, unless another finding names the groups that wait.
    var longestGroups: [Finding] {
        guard isBacklog(ready), work.numbers.isPaused || groupLimitFindings.isEmpty,
            ready > work.numbers.blockedMessages,
            work.groups.contains(where: { !$0.isKeyless && $0.waiting > 0 })
        else { return [] }
        let countText = Words.count(work.numbers.groups, "group", "groups")
        return [Finding(.longestGroups, "The queue has \(countText). The longest" + names { $0.waiting > 0 })]
    }

    private var pause: Finding? {
        guard work.numbers.isPaused else { return nil }
        let end = work.numbers.pausedUntil.map { "for another " + Words.time(seconds: Double($0 / 1_000 - now)) }
        return Finding(.paused, "The queue is paused \(end ?? "until it is resumed"), and \(waitingMessagesText)")
    }

    private var parkedGroups: Finding? {
        guard work.numbers.parkedGroups > 0 else { return nil }
        let countText = Words.count(
            work.numbers.parkedGroups, "group is held by a parked message until it is",
            "groups are held by parked messages until they are")
        return Finding(.groupParked, "\(countText) requeued or deleted" + names { $0.parked > 0 })
    }

    var fullGroups: Finding? {
        let limit = work.numbers.groupMaxLength
        guard work.groupBy != nil, limit > 0, work.groups.contains(where: { $0.waiting >= limit }) else { return nil }
        let sentence = "The queue rejects new messages for groups at group-max-length \(Words.number(limit))"
        return Finding(.groupFull, sentence + names { $0.waiting >= limit })
    }

    private var unacknowledgedLimit: Finding? {
        guard work.numbers.isAtUnacknowledgedLimit, ready > work.numbers.blockedMessages else { return nil }
        let limit = Words.number(work.numbers.maxUnacknowledged)
        return Finding(
            .maxUnacknowledged,
            "The queue is at max-unacknowledged \(limit), so \(waitingMessagesText) for acknowledgements")
    }

    private var rateLimit: Finding? {
        let numbers = work.numbers
        guard numbers.rate > 0, ready > numbers.blockedMessages else { return nil }
        // Any delivery may exhaust the rate limit, so also check that a consumer could take more.
        let hasRoom = consumers.contains { $0.prefetch == 0 || $0.held < $0.prefetch }
        let keepsConsumersWaiting = numbers.isRateLimited && hasRoom && !numbers.isAtUnacknowledgedLimit
        let allowedRate = Double(numbers.rate) * 1_000 / Double(max(numbers.interval, 1))
        guard keepsConsumersWaiting || rates.delivered >= 0.9 * allowedRate else { return nil }
        let excess = rates.published > allowedRate ? ", while publishers send \(Words.rate(rates.published))" : ""
        return Finding(
            .deliveryRate, "\(waitingMessagesText) for the delivery-rate of \(perInterval(numbers.rate))\(excess)")
    }

    private var groupLimitFindings: [Finding] {
        let numbers = work.numbers
        // In a queue that keeps up, some messages always wait a moment for their group.
        guard numbers.blockedMessages > 0, outlastsConsumers(numbers.blockedMessages) else { return [] }
        func isAtConcurrencyLimit(_ group: MessageGroupInfo) -> Bool {
            numbers.groupConcurrency > 0 && !group.isKeyless && group.waiting > 0
                && group.unacknowledged + group.retrying >= numbers.groupConcurrency
        }
        var findings: [Finding] = []
        func report(_ cause: Finding.Cause, _ reason: String, _ names: String, orIf isCounted: Bool = false) {
            guard work.groups.isEmpty ? isCounted : !names.isEmpty else { return }
            findings.append(Finding(cause, "Messages are waiting \(reason)\(names)"))
        }
        report(.groupRetry, "for a retry in their group", names { isAtConcurrencyLimit($0) && $0.retrying > 0 })
        // While other groups are eligible, the bottleneck is the consumers.
        guard numbers.eligibleGroups == 0 else { return findings }
        report(
            .groupConcurrency,
            "for earlier ones of their group (group-concurrency \(Words.number(numbers.groupConcurrency)))",
            names { isAtConcurrencyLimit($0) && $0.retrying == 0 },
            orIf: numbers.groupConcurrency > 0 && unacknowledged + delayed > 0)
        report(
            .groupRate, "for the group-delivery-rate of \(perInterval(numbers.groupRate))",
            names { $0.isRateLimited && $0.waiting > 0 && $0.parked == 0 && !isAtConcurrencyLimit($0) },
            orIf: numbers.rateLimitedGroups > 0)
        return findings
    }

    private var waitingMessagesText: String { Words.count(ready, "message is", "messages are") + " waiting" }

    private func perInterval(_ count: Int) -> String {
        let interval = work.numbers.interval
        let length = interval % 1_000 == 0 ? "\(Words.number(interval / 1_000)) s" : "\(Words.number(interval)) ms"
        return "\(Words.number(count)) per \(interval == 1_000 ? "second" : length)"
    }

    /// The longest matching groups after a colon, like `: 'a' (12 waiting)`; empty if there are none.
    private func names(where matches: (MessageGroupInfo) -> Bool) -> String {
        let groups = work.groups.filter(matches).sorted { $0.waiting > $1.waiting }.prefix(
            QueueDiagnosisInput.namedGroups)
        let names = groups.map { group in
            let name = group.key.map { "'\($0)'" } ?? (group.isKeyless ? "messages without a key" : "one group")
            return "\(name) (\(Words.number(group.waiting)) waiting)"
        }
        return names.isEmpty ? "" : ": " + names.joined(separator: ", ")
    }
}
