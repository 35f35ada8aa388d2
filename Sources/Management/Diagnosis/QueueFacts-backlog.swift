import History

// Why messages stay in a queue.
extension QueueFacts {
    /// A consumer that has answered nothing for so many seconds is named.
    private static let patience = 10
    /// Messages that wait are a backlog when they are so many, and more than consumers take in so many seconds.
    private static let backlogLeast = (messages: 10, seconds: 2.0)

    var backlog: [Finding] {
        // Whoever has not answered at all while a backlog grows is not just slow.
        let isStuck = ready >= QueueFacts.backlogLeast.messages && rates.acknowledged == 0 && rates.redelivered == 0
        let quiet = consumers.filter {
            $0.held > 0 && now - ($0.quietSince ?? now) >= (isStuck ? 2 : QueueFacts.patience)
        }
        let holding = [holders(quiet), strangers].compactMap { $0 }
        guard ready > 0, quiet.isEmpty || quiet.count < consumers.count(where: { $0.held > 0 }) else { return holding }
        // Rates lag: what a consumer acknowledged that has just left were no gets. Nor is a look one.
        let hadConsumers = history.map { $0.points.values(of: .consumers, at: [$0.end - 10, $0.end - 5, $0.end]) }
        if consumerCount == 0, rates.acknowledged == 0 || hadConsumers?.contains(where: { $0 > 0 }) == true {
            let many = ready == 1 ? "the message that waits" : "the \(Words.number(ready)) messages that wait"
            let since = history?.points.start { $0[.consumers] == 0 && $0[.ready] > 0 && $0[.acknowledged] == 0 }
            return [Finding(.noConsumer, "No consumer takes \(many)", since: since)] + holding
        }
        return holding + (pace.map { [$0] } ?? [])
    }

    private func holders(_ quiet: [Consumer]) -> Finding? {
        guard !quiet.isEmpty else { return nil }
        let isOne = quiet.count == 1
        let who =
            quiet.count == consumers.count
            ? Words.count(quiet.count, "consumer", "consumers") : "\(quiet.count) of \(consumers.count) consumers"
        let held = quiet.reduce(0) { $0 + $1.held }
        let what =
            quiet.contains { $0.prefetch == 0 }
            ? Words.count(held, "message", "messages")
            : "\(Words.number(held)) of \(Words.number(quiet.reduce(0) { $0 + $1.prefetch })) allowed"
        return Finding(
            .notAcknowledging, "\(who) \(isOne ? "holds" : "hold") \(what) and acknowledge\(isOne ? "s" : "") nothing",
            since: quiet.compactMap(\.quietSince).max())
    }

    /// Messages that none of the consumers holds that are to be seen. While they move, the two counts differ anyway.
    private var strangers: Finding? {
        let count = unacknowledged - consumers.reduce(0) { $0 + $1.held }
        guard count > 0, rates.delivered == 0, rates.acknowledged == 0 else { return nil }
        let many = Words.count(count, "message is", "messages are")
        if consumers.contains(where: { !$0.acknowledges }) {
            return Finding(.notAcknowledging, "\(many) on the way to a consumer that does not read its socket")
        }
        let who = down.isEmpty ? "basic.get or a cancelled consumer" : "basic.get or consumers of a node that is down"
        return Finding(.notAcknowledging, "\(many) held by \(who), and not acknowledged")
    }

    /// Consumers work, and there is a backlog.
    private var pace: Finding? {
        let taken = rates.acknowledged > 0 ? rates.acknowledged : rates.delivered
        let least = QueueFacts.backlogLeast
        guard ready >= least.messages, Double(ready) >= taken * least.seconds else { return nil }
        let who =
            consumerCount == 0 ? "Clients' gets take" : Words.count(consumerCount, "consumer takes", "consumers take")
        let wait = Words.count(ready, "message waits", "messages wait")
        let rest = "\(Words.rate(taken)) while \(Words.rate(rates.published)) come in: \(wait)"
        let since = history?.points.start { $0[.ready] >= least.messages }
        if !consumers.isEmpty, consumers.allSatisfy({ $0.prefetch == 1 }) {
            return Finding(.prefetchOne, "With prefetch 1, one message at a time, \(who) \(rest)", since: since)
        }
        guard rates.ready < 0 else { return Finding(.slowConsumer, "\(who) only \(rest)", since: since) }
        let time = Words.time(seconds: Double(ready) / -rates.ready)
        return Finding(.draining, "\(who) \(rest), and will be gone in about \(time)")
    }
}
