import History

// Findings that explain why messages leave a queue without an acknowledgement, or are rejected on arrival.
extension QueueDiagnosisInput {
    /// An event within this many seconds counts as ongoing.
    private static let recentSeconds = 30
    /// Removals older than this many seconds are not reported.
    private static let maxAge = 3_600

    private struct RecentRemovals {
        /// `15 messages/s` or `3 messages`.
        var amount: String
        var since: Int?
        var isOngoing: Bool
        /// Whether the removals continue steadily, and are therefore reported as a rate.
        var isSteady: Bool
    }

    private func recentRemovals(_ measure: Measure) -> RecentRemovals? {
        func messages(_ count: UInt64) -> String { Words.count(count, "message", "messages") }
        guard let (points, end) = history else {
            let count = removals[measure]
            return count == 0 ? nil : RecentRemovals(amount: messages(count), isOngoing: false, isSteady: false)
        }
        guard let run = points.lastRun(of: measure, pause: 60), end - run.end <= QueueDiagnosisInput.maxAge else {
            return nil
        }
        let rate = points.rate(of: measure, at: end)
        let isSteady = run.end == end && rate >= 1
        return RecentRemovals(
            amount: isSteady ? Words.rate(rate) : messages(run.count), since: run.start,
            isOngoing: end - run.end <= QueueDiagnosisInput.recentSeconds, isSteady: isSteady)
    }

    var removalFindings: (current: [Finding], past: [Finding]) {
        var current = [Finding]()
        var past = [Finding]()
        func report(_ cause: Finding.Cause, _ recentRemovals: RecentRemovals?, _ sentence: (_ action: String) -> String)
        {
            guard let recentRemovals else { return }
            let isFailedJob = cause == .rejected || cause == .poisonMessage
            let isKept = deadLetterStrategy.map { $0 == "at-least-once" } ?? isFailedJob
            let isDropped = deadLetterExchange == nil || lacksDeadLetterExchange && !isKept
            let missingExchange = lacksDeadLetterExchange ? deadLetterExchange : nil
            let reason = missingExchange.map { " (its dead-letter exchange '\($0)' does not exist)" } ?? ""
            let verbs =
                isDropped ? ("has been dropping", "has dropped") : ("has been dead-lettering", "has dead-lettered")
            let finding = Finding(
                cause, sentence("\(recentRemovals.isSteady ? verbs.0 : verbs.1) \(recentRemovals.amount)") + reason,
                since: recentRemovals.since)
            if recentRemovals.isOngoing { current.append(finding) } else { past.append(finding) }
        }
        if let rejectPublishFinding {
            current.append(rejectPublishFinding)
        } else {
            report(.lengthLimit, recentRemovals(.beyondLengthLimit)) {
                "\(limitSource(of: maxLength ?? maxLengthBytes)) \($0) at \(lengthLimitText)"
            }
        }
        let failures = recentRemovals(.beyondDeliveryLimit)
        if deadLetterExchange == nil, deadLetters > 0 {
            let countText = Words.count(deadLetters, "message", "messages")
            let sentence = "\(countText) that \(deliveryLimitText) \(deadLetters == 1 ? "has" : "have") been parked"
            let finding = Finding(.poisonMessage, sentence, since: failures?.since)
            if failures?.isOngoing ?? false { current.append(finding) } else { past.append(finding) }
        } else {
            report(.poisonMessage, failures) { "The queue \($0) that \(deliveryLimitText)" }
        }
        if let requeueLoop { current.append(requeueLoop) }
        report(.expired, work.isDelayQueue ? nil : recentRemovals(.expired)) { action in
            guard let messageTTL else { return "The queue \(action) whose per-message TTL expired" }
            return "\(limitSource(of: messageTTL)) \(action) that expired "
                + "(message-ttl \(Words.number(messageTTL.value)) ms, or a per-message TTL)"
        }
        report(.rejected, recentRemovals(.rejected)) { "The queue \($0) that consumers rejected" }
        if let blockage {
            current.insert(blockage, at: 0)
        } else if let stuckDeadLetters {
            current.append(stuckDeadLetters)
        }
        return (current, past)
    }

    private func limitSource(of limit: Limit?) -> String { limit?.policy.map { "Policy '\($0)'" } ?? "The queue" }

    private var lengthLimitText: String {
        let limits = [("max-length", maxLength), ("max-length-bytes", maxLengthBytes)].compactMap { name, limit in
            limit.map { "\(name) \(Words.number($0.value))" }
        }
        return limits.isEmpty ? "an earlier length limit" : limits.joined(separator: " or ")
    }

    private var deliveryLimitText: String {
        "exceeded the delivery limit" + (deliveryLimit.map { " (\(Words.number($0.value)))" } ?? "")
    }

    private var rejectPublishFinding: Finding? {
        guard refusesWhenFull else { return nil }
        let waitingCount = deadLetterExchange == nil ? 0 : deadLetters
        if let maxLength, ready + waitingCount >= maxLength.value {
            return Finding(
                .lengthLimit, "\(limitSource(of: maxLength)) has been rejecting new messages at \(lengthLimitText)",
                since: history?.points.start { $0[.ready] >= maxLength.value })
        }
        // The byte count that the limit uses is unknown here, so rejections are inferred from the rates.
        // Duplicates would look the same.
        guard work.jobs.header == nil else { return nil }
        let rejectedRate = rates.published - rates.ready - rates.delivered
        guard let maxLengthBytes, bytes >= maxLengthBytes.value / 2, ready > 0, delayed == 0, fullGroups == nil,
            rejectedRate >= max(1, rates.published / 10), recentRemovals(.expired)?.isOngoing != true,
            recentRemovals(.purged)?.isOngoing != true
        else { return nil }
        return Finding(
            .lengthLimit,
            "\(limitSource(of: maxLengthBytes)) is rejecting \(Words.rate(rejectedRate)) at \(lengthLimitText)")
    }

    /// The finding for messages that are requeued repeatedly. A consumer's restart requeues only once, and is ignored.
    private var requeueLoop: Finding? {
        guard let (points, end) = history else {
            guard rates.redelivered > 0, rates.redelivered >= rates.delivered / 2 else { return nil }
            return Finding(.poisonMessage, "Consumers are requeueing \(Words.rate(rates.redelivered))")
        }
        guard let run = points.lastRun(of: .redelivered, pause: QueueDiagnosisInput.recentSeconds),
            end - run.end <= QueueDiagnosisInput.recentSeconds
        else { return nil }
        let before = run.start - QueueDiagnosisInput.recentSeconds
        let unacknowledgedCounts = points.filter { $0.end > before }.map { $0.readings[.unacknowledged] }
        let held = (unacknowledgedCounts + points.values(of: .unacknowledged, at: [before])).max() ?? 0
        let acknowledged = points.count(of: .acknowledged, from: run.start, to: end)
        let isLooping = run.end - run.start > 2 * ClusterHistory.interval && run.count > held + acknowledged
        guard isLooping || (delayed > 0 && run.count > max(held, 1)) else { return nil }
        let redeliveryText = Words.count(run.count, "redelivery", "redeliveries")
        return Finding(.poisonMessage, "Consumers keep requeueing messages: \(redeliveryText)", since: run.start)
    }

    private var blockage: Finding? {
        guard let blocked = blockedLetters else { return nil }
        let causes = [
            blocked.queue.map { "queue '\($0)' is full or unavailable" },
            lacksDeadLetterExchange
                ? "the exchange does not exist" : blocked.key.map { "no queue matches the routing key '\($0)'" },
            blocked.mqtt == true ? "an MQTT session or shared subscription is full" : nil,
        ].compactMap(\.self)
        let sentence = waitingDeadLetters(blocked.count)
        return Finding(
            .deadLettersWait, causes.isEmpty ? sentence : "\(sentence): \(causes.joined(separator: ", and "))")
    }

    /// Dead letters count as stuck if more are waiting than were dead-lettered recently.
    private var stuckDeadLetters: Finding? {
        guard deadLetterExchange != nil, deadLetters > 0, let (points, end) = history else { return nil }
        let measures: [Measure] = [.expired, .rejected, .beyondLengthLimit, .beyondDeliveryLimit]
        let recent = measures.reduce(0) {
            $0 + points.count(of: $1, from: end - QueueDiagnosisInput.recentSeconds, to: end)
        }
        guard deadLetters > recent,
            points.contains(where: { point in measures.contains { point.readings[$0] > 0 } })
                || rates.published == 0
        else { return nil }
        return Finding(.deadLettersWait, waitingDeadLetters(deadLetters))
    }

    private func waitingDeadLetters(_ count: Int) -> String {
        let countText = Words.count(count, "dead-lettered message is", "dead-lettered messages are")
        let name = deadLetterExchange ?? ""
        return
            "\(countText) waiting for a target queue of \(name.isEmpty ? "the default exchange" : "exchange '\(name)'")"
    }
}
