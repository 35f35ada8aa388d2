import History

// Findings that explain why messages stay in a queue.
extension QueueDiagnosisInput {
    /// A consumer that has settled nothing for this long is reported.
    private static let stalledSeconds = 10
    /// A backlog has at least this many ready messages, and takes consumers at least `minBacklogSeconds` to clear.
    private static let minBacklog = 10
    private static let minBacklogSeconds = 2.0

    private var consumptionRate: Double { rates.acknowledged > 0 ? rates.acknowledged : rates.delivered }

    /// Whether consumers need at least `minBacklogSeconds` to process this many messages.
    func outlastsConsumers(_ count: Int) -> Bool {
        Double(count) >= consumptionRate * QueueDiagnosisInput.minBacklogSeconds
    }

    func isBacklog(_ count: Int) -> Bool { count >= QueueDiagnosisInput.minBacklog && outlastsConsumers(count) }

    /// Whether a pause or a limit withholds the ready messages, so that a backlog does not indicate slow consumers.
    private var isHoldingBack: Bool {
        work.numbers.isPaused || ready <= work.numbers.blockedMessages
            || limitFindings.contains { $0.cause != .groupRetry }
    }

    var backlog: [Finding] {
        // Consumers that settle nothing despite a backlog are stuck rather than slow, and are reported sooner.
        let isStuck =
            ready >= QueueDiagnosisInput.minBacklog && rates.acknowledged == 0 && rates.redelivered == 0
            && !isHoldingBack
        let stalledConsumers = consumers.filter {
            $0.held > 0 && now - ($0.quietSince ?? now) >= (isStuck ? 2 : QueueDiagnosisInput.stalledSeconds)
        }
        let stalledFindings = [stalledConsumerFinding(stalledConsumers), unknownHolderFinding].compactMap { $0 }
        guard ready > 0, stalledConsumers.isEmpty || stalledConsumers.count < consumers.count(where: { $0.held > 0 })
        else { return stalledFindings }
        // Rates lag. Do not mistake peeks, or acks by a consumer that just left, for `basic.get` traffic.
        let hadConsumers = history.map { $0.points.values(of: .consumers, at: [$0.end - 10, $0.end - 5, $0.end]) }
        if consumerCount == 0, rates.acknowledged == 0 || hadConsumers?.contains(where: { $0 > 0 }) == true {
            let countText = Words.count(ready, "message is", "messages are")
            let since = history?.points.start { $0[.consumers] == 0 && $0[.ready] > 0 && $0[.acknowledged] == 0 }
            return [Finding(.noConsumer, "\(countText) ready, but the queue has had no consumers", since: since)]
                + stalledFindings
        }
        return stalledFindings + (slowConsumerFinding.map { [$0] } ?? [])
    }

    private func stalledConsumerFinding(_ stalledConsumers: [Consumer]) -> Finding? {
        guard !stalledConsumers.isEmpty else { return nil }
        let isSingular = stalledConsumers.count == 1
        let subject =
            stalledConsumers.count == consumers.count
            ? Words.count(stalledConsumers.count, "consumer", "consumers")
            : "\(stalledConsumers.count) of \(consumers.count) consumers"
        let held = stalledConsumers.reduce(0) { $0 + $1.held }
        let prefetch = stalledConsumers.reduce(0) { $0 + $1.prefetch }
        let state =
            if stalledConsumers.allSatisfy({ $0.prefetch > 0 && $0.held >= $0.prefetch }) {
                isSingular
                    ? "is at its prefetch limit (\(Words.number(prefetch)))"
                    : "are at their prefetch limits (\(Words.number(prefetch)) in total)"
            } else {
                "\(isSingular ? "holds" : "hold") \(Words.count(held, "message", "messages"))"
            }
        return Finding(
            .notAcknowledging, "\(subject) \(state) and \(isSingular ? "has" : "have") not acknowledged",
            since: stalledConsumers.compactMap(\.quietSince).max())
    }

    /// Unacknowledged messages that no listed consumer holds. While messages flow, the two counts differ anyway.
    private var unknownHolderFinding: Finding? {
        let count = unacknowledged - consumers.reduce(0) { $0 + $1.held }
        guard count > 0, rates.delivered == 0, rates.acknowledged == 0 else { return nil }
        if consumers.contains(where: { !$0.acknowledges }) {
            let amount = Words.count(count, "message is", "messages are")
            return Finding(.notAcknowledging, "\(amount) in transit to a consumer that is not reading from its socket")
        }
        let isIncomplete = !down.isEmpty || consumers.count < consumerCount
        let subject = isIncomplete ? "a consumer on a node that does not answer" : "a cancelled consumer"
        let amount = Words.count(count, "unacknowledged message is", "unacknowledged messages are")
        return Finding(.notAcknowledging, "\(amount) held by a basic.get client or by \(subject)")
    }

    /// Consumers are working, but there is a backlog.
    private var slowConsumerFinding: Finding? {
        // No consumer can clear the messages behind a parked one.
        let ready = work.groups.reduce(self.ready) { $0 - ($1.parked > 0 ? $1.waiting : 0) }
        guard isBacklog(ready), !isHoldingBack else { return nil }
        let isPrefetchOne = !consumers.isEmpty && consumers.allSatisfy { $0.prefetch == 1 }
        let subject =
            consumerCount == 0
            ? "Clients that use basic.get, or consumers that have just left,"
            : Words.count(consumerCount, "consumer", "consumers")
        let rateSentence =
            "\(subject)\(isPrefetchOne ? " with a prefetch of 1" : "") \(consumerCount == 1 ? "processes" : "process") "
            + "\(Words.rate(consumptionRate)) while publishers send \(Words.rate(rates.published))"
        let countText = Words.count(ready, "message", "messages")
        if !isPrefetchOne, rates.ready < 0 {
            let time = Words.time(seconds: Double(ready) / -rates.ready)
            return Finding(.draining, "\(rateSentence). The backlog of \(countText) will clear in about \(time)")
        }
        return Finding(
            isPrefetchOne ? .prefetchOne : .slowConsumer,
            "\(rateSentence). The queue has had a backlog (now \(countText))",
            since: history?.points.start { $0[.ready] >= QueueDiagnosisInput.minBacklog })
    }
}
