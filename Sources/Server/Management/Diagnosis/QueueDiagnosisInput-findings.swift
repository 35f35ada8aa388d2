import Primitives

extension QueueDiagnosisInput {
    /// The queue's findings, at least one: the most serious first, and ongoing conditions before past ones.
    package var findings: [Finding] {
        if let outage { return [outage] + alarmFindings }
        guard hasStatistics else {
            return [Finding(.noLeader, "The queue's leader does not answer, so its state is unknown")] + alarmFindings
        }
        if let lags = consumerLags {
            let all = alarmFindings + incompleteReplicaFindings + lagFindings(among: lags) + unroutableFindings
            return all.isEmpty ? [Finding(.nothing, healthyStreamSummary(lags: lags))] : all
        }
        let (current, past) = removalFindings
        let ongoing = [
            alarmFindings, holds, current, backlog, limitFindings, groupSettingFindings, incompleteReplicaFindings,
            unroutableFindings,
        ]
        let all = Array((ongoing + [work.jobs.problems, past, delayedFindings, longestGroups]).joined())
        return (all.isEmpty ? [Finding(.nothing, healthySummary)] : all) + work.jobs.notes
    }

    private var outage: Finding? {
        if members == 1, let node = lostReplicas.first {
            return Finding(
                .noLeader,
                "The queue's only replica was in a data directory that \(node) has lost. Restore that directory, or "
                    + "delete the queue")
        }
        let lacksQuorum = members > 1 && members - down.count < majority(of: members)
        guard lacksQuorum || members == down.count || !hasLeader else { return nil }
        let names = down.map(\.node)
        let since = down.compactMap(\.since).max()
        let cause: Finding.Cause = lacksQuorum ? .minority : .noLeader
        // A node in a minority cannot tell failed nodes from nodes that serve on the other side of a partition.
        if let node = minorityNode, !down.isEmpty {
            let view = "\(node) cannot reach \(names.listed("or")); \(down.count == 1 ? "it" : "they")"
            return Finding(
                cause, "\(view) may still be serving. The queue has been unavailable through \(node)", since: since)
        }
        if lacksQuorum {
            let countText = "\(down.count) of \(members) replicas \(down.count == 1 ? "is" : "are") down"
            return Finding(
                cause, "\(countText) (\(names.joined(separator: ", "))), so the queue has had no quorum", since: since)
        }
        if members == down.count {
            return Finding(cause, "The queue's only node, \(names.joined()), has been down", since: since)
        }
        return Finding(cause, "The queue has no leader, so it cannot accept or deliver messages")
    }

    private var alarmFindings: [Finding] {
        [(Finding.Cause.diskAlarm, "disk"), (.memoryAlarm, "memory")].compactMap { cause, resource in
            let activeAlarms = alarms.filter { $0.resource == resource }
            guard !activeAlarms.isEmpty else { return nil }
            return Finding(
                cause, "A \(resource) alarm on \(activeAlarms.map(\.node).listed()) has been blocking publishers",
                since: activeAlarms.compactMap(\.since).min())
        }
    }

    private var unroutableFindings: [Finding] {
        // If the queue receives other messages, the unroutable ones are probably not meant for it.
        guard rates.published == 0 else { return [] }
        return losses.sorted { $0.rate > $1.rate }.prefix(3).map { loss in
            let exchange = loss.exchange.isEmpty ? "the default exchange" : "exchange '\(loss.exchange)'"
            let key = loss.unroutableKey.map { " with routing keys such as '\($0)'" } ?? ""
            let keys =
                loss.keys.prefix(3).map { "'\($0)'" }.joined(separator: ", ") + (loss.keys.count > 3 ? ", …" : "")
            let bindingClause =
                loss.keys.isEmpty ? "This queue has no bindings, and" : "This queue is bound with \(keys), but"
            return Finding(
                .unroutable, "\(bindingClause) \(exchange) has been unable to route \(Words.rate(loss.rate))\(key)",
                since: loss.since)
        }
    }

    private var delayedFindings: [Finding] {
        guard delayed > 0 else { return [] }
        return [Finding(.delayed, Words.count(delayed, "message is", "messages are") + " delayed and not due yet")]
    }

    private var healthySummary: String {
        if rates.published > 0 || rates.delivered > 0 {
            return "The queue is keeping up: it receives \(Words.rate(rates.published)) and delivers "
                + Words.rate(rates.delivered)
        }
        let messageCount = ready + unacknowledged
        guard messageCount > 0 else { return "The queue is empty and idle" }
        return "The queue holds \(Words.count(messageCount, "message", "messages")) and is not receiving any more"
    }
}
