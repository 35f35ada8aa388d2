import History

// Why messages leave a queue without an acknowledgement, or do not get in.
extension QueueFacts {
    /// What has happened within so many seconds goes on.
    private static let lately = 30
    /// What is older than so many seconds is not told.
    private static let memory = 3_600

    /// How messages have lately left in one way.
    private struct Drain {
        /// `15/s` or `3 messages`.
        var amount: String
        var since: Int?
        var goesOn: Bool
        /// At a rate, so that it is told in the present tense.
        var isSteady: Bool
    }

    private func drain(_ measure: Measure) -> Drain? {
        func messages(_ count: UInt64) -> String { Words.count(count, "message", "messages") }
        guard let (points, end) = history else {
            let count = endings[measure]
            return count == 0 ? nil : Drain(amount: messages(count), goesOn: false, isSteady: false)
        }
        guard let run = points.lastRun(of: measure, pause: 60), end - run.end <= QueueFacts.memory else { return nil }
        let rate = points.rate(of: measure, at: end)
        let isSteady = run.end == end && rate >= 1
        return Drain(
            amount: isSteady ? Words.rate(rate) : messages(run.count), since: run.start,
            goesOn: end - run.end <= QueueFacts.lately, isSteady: isSteady)
    }

    var vanishings: (current: [Finding], past: [Finding]) {
        var (current, past) = ([Finding](), [Finding]())
        func tell(_ cause: Finding.Cause, _ drain: Drain?, _ sentence: (_ does: String) -> String) {
            guard let drain else { return }
            let isGone = deadLetterExchange == nil || lacksDeadLetterExchange
            let lack = lacksDeadLetterExchange ? deadLetterExchange : nil
            let reason = lack.map { ", as its dead letter exchange '\($0)' is not there" } ?? ""
            let verbs = isGone ? ("drops", "has dropped") : ("dead-letters", "has dead-lettered")
            let finding = Finding(
                cause, sentence("\(drain.isSteady ? verbs.0 : verbs.1) \(drain.amount)") + reason, since: drain.since)
            if drain.goesOn { current.append(finding) } else { past.append(finding) }
        }
        if let refusal {
            current.append(refusal)
        } else {
            tell(.lengthLimit, drain(.beyondLimit)) { "\(author(of: maxLength ?? maxLengthBytes)) \($0) at \(lengths)" }
        }
        let failures = drain(.failedTooOften)
        if deadLetterExchange == nil, deadLetters > 0 {
            let many = Words.count(deadLetters, "message that failed", "messages that failed")
            let sentence = "\(many) \(tooOften) \(deadLetters == 1 ? "is" : "are") set aside"
            let finding = Finding(.poisonMessage, sentence, since: failures?.since)
            if failures?.goesOn ?? false { current.append(finding) } else { past.append(finding) }
        } else {
            tell(.poisonMessage, failures) { "The queue \($0) that failed \(tooOften)" }
        }
        if let returns { current.append(returns) }
        tell(.expired, drain(.expired)) { does in
            guard let messageTTL else { return "The queue \(does) that expired at the time their publishers gave them" }
            return "\(author(of: messageTTL)) \(does) that expired at message-ttl \(Words.number(messageTTL.value)) ms"
                + " or their own expiration"
        }
        tell(.rejected, drain(.rejected)) { "The queue \($0) that consumers rejected" }
        if let stuckLetters { current.append(stuckLetters) }
        return (current, past)
    }

    private func author(of limit: Limit?) -> String { limit?.policy.map { "Policy '\($0)'" } ?? "The queue" }

    private var lengths: String {
        let limits = [("max-length", maxLength), ("max-length-bytes", maxLengthBytes)].compactMap { name, limit in
            limit.map { "\(name) \(Words.number($0.value))" }
        }
        return limits.isEmpty ? "a length limit that it had then" : limits.joined(separator: " or ")
    }

    private var tooOften: String {
        deliveryLimit.map { "more than \(Words.count($0.value, "time", "times"))" } ?? "too often"
    }

    /// A full queue that keeps what it has.
    private var refusal: Finding? {
        guard refusesWhenFull else { return nil }
        let letters = deadLetterExchange == nil ? 0 : deadLetters
        if let maxLength, ready + letters >= maxLength.value {
            return Finding(
                .lengthLimit, "\(author(of: maxLength)) refuses publishes at \(lengths): the queue is full",
                since: history?.points.start { $0[.ready] >= maxLength.value })
        }
        // Nobody tells how many bytes count, but what is published and does not arrive was refused.
        let missing = rates.published - rates.ready - rates.delivered
        guard let maxLengthBytes, bytes >= maxLengthBytes.value / 2, ready > 0, delayed == 0,
            missing >= max(1, rates.published / 10), drain(.expired)?.goesOn != true, drain(.purged)?.goesOn != true
        else { return nil }
        return Finding(.lengthLimit, "\(author(of: maxLengthBytes)) refuses \(Words.rate(missing)) at \(lengths)")
    }

    /// Messages that go round between the queue and its consumers. One that restarts gives back what it held, once.
    private var returns: Finding? {
        guard let (points, end) = history else {
            guard rates.redelivered > 0, rates.redelivered >= rates.delivered / 2 else { return nil }
            return Finding(.poisonMessage, "Consumers give messages back: \(Words.rate(rates.redelivered)) come again")
        }
        guard let run = points.lastRun(of: .redelivered, pause: QueueFacts.lately), end - run.end <= QueueFacts.lately
        else { return nil }
        let before = run.start - QueueFacts.lately
        let levels = points.filter { $0.end > before }.map { $0.readings[.unacknowledged] }
        let held = (levels + points.values(of: .unacknowledged, at: [before])).max() ?? 0
        let acknowledged = points.count(of: .acknowledged, from: run.start, to: end)
        let goesRound = run.end - run.start > 2 * ClusterHistory.interval && run.count > held + acknowledged
        guard goesRound || (delayed > 0 && run.count > max(held, 1)) else { return nil }
        let again = Words.count(run.count, "delivery was a repeat", "deliveries were repeats")
        return Finding(.poisonMessage, "Consumers give messages back again and again: \(again)", since: run.start)
    }

    /// More dead letters than have lately died are not just on their way.
    private var stuckLetters: Finding? {
        guard let deadLetterExchange, deadLetters > 0, let (points, end) = history else { return nil }
        let measures: [Measure] = [.expired, .rejected, .beyondLimit, .failedTooOften]
        let lately = measures.reduce(0) { $0 + points.count(of: $1, from: end - QueueFacts.lately, to: end) }
        guard deadLetters > lately,
            points.contains(where: { point in measures.contains { point.readings[$0] > 0 } })
                || rates.published == 0
        else { return nil }
        let many = Words.count(deadLetters, "dead letter waits", "dead letters wait")
        let exchange = deadLetterExchange.isEmpty ? "the default exchange" : "exchange '\(deadLetterExchange)'"
        return Finding(.deadLettersWait, "\(many) for a queue behind \(exchange) that takes them")
    }
}
