import History

extension QueueFacts {
    /// The gravest first, and what goes on before what is over; never empty.
    package var findings: [Finding] {
        if let outage { return [outage] + alarmFindings }
        let (current, past) = vanishings
        let all = alarmFindings + current + backlog + misroutings + past + waiting
        return all.isEmpty ? [Finding(.nothing, calm)] : all
    }

    private var outage: Finding? {
        let since = down.compactMap(\.since).max()
        let names = down.map(\.node).joined(separator: ", ")
        if members > 1, members - down.count <= members / 2 {
            let many = "\(down.count) of \(members) nodes \(down.count == 1 ? "is" : "are") down"
            return Finding(.minority, "\(many) (\(names)): the queue takes and delivers nothing", since: since)
        }
        if members == down.count {
            return Finding(.noLeader, "The queue's only node, \(names), is down", since: since)
        }
        return hasLeader ? nil : Finding(.noLeader, "The queue has no leader: it takes and delivers nothing")
    }

    private var alarmFindings: [Finding] {
        [(Finding.Cause.diskAlarm, "disk", "disk space"), (.memoryAlarm, "memory", "memory")].compactMap {
            cause, resource, words in
            let raised = alarms.filter { $0.resource == resource }
            guard !raised.isEmpty else { return nil }
            let nodes = raised.map(\.node).joined(separator: ", ") + (raised.count == 1 ? " is" : " are")
            return Finding(
                cause, "Publishers have to wait: \(nodes) low on \(words)", since: raised.compactMap(\.since).min())
        }
    }

    private var misroutings: [Finding] {
        // What a queue that gets messages does not get is likely not meant for it.
        guard rates.published == 0 else { return [] }
        return losses.sorted { $0.rate > $1.rate }.prefix(3).map { loss in
            let exchange = loss.exchange.isEmpty ? "the default exchange" : "exchange '\(loss.exchange)'"
            let key = loss.lostKey.map { " with keys such as '\($0)'" } ?? ""
            let keys =
                loss.keys.prefix(3).map { "'\($0)'" }.joined(separator: ", ") + (loss.keys.count > 3 ? ", …" : "")
            let here = loss.keys.isEmpty ? "This queue has no binding" : "This queue waits for \(keys)"
            return Finding(
                .unroutable, "\(here), and \(exchange) finds no queue for \(Words.rate(loss.rate))\(key)",
                since: loss.since)
        }
    }

    private var waiting: [Finding] {
        guard delayed > 0 else { return [] }
        return [Finding(.delayed, Words.count(delayed, "message waits for its time", "messages wait for their time"))]
    }

    private var calm: String {
        if rates.published > 0 || rates.delivered > 0 {
            return "Nothing piles up: \(Words.rate(rates.published)) come in and \(Words.rate(rates.delivered)) go out"
        }
        let held = ready + unacknowledged
        guard held > 0 else { return "The queue is empty, and nothing comes in" }
        return "Nothing piles up: the queue has \(Words.count(held, "message", "messages")), and no more come in"
    }
}
