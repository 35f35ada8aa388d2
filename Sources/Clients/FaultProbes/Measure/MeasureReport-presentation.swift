import AMQPClient
package import Bench
import LocalCluster
import Primitives

extension MeasureOptions {
    var loadDescription: String {
        "\(rate.withCommas) messages of \(bodySize.withCommas) bytes per second"
            + (backlogCount > 0 ? " and a backlog of \(backlogCount.withCommas)" : "")
    }
}

extension MeasureReport {
    private static let rowLimit = 200

    static func text(of outage: OutageLog.Outage) -> String {
        "outage of \(outage.hasEnded ? "" : "more than ")\(outage.length.phrase)"
            + (outage.cause.map { " after \($0)" } ?? "")
            + (outage.hasLostConnection ? "; a client lost its connection" : "")
    }

    package var result: String {
        let confirmed = integrity.confirmed.counted("confirmed message")
        let longest = longestOutage.map { $0.length.phrase + ($0.cause.map { ", after \($0)" } ?? "") }
        var failures = problems
        if let commandStatus, commandStatus != 0 { failures.append("the command exited with \(commandStatus)") }
        if exceedsMaximum, let longest, let limit = options.maximumOutage {
            failures.insert("the limit is \(limit.phrase), and an outage lasted \(longest)", at: 0)
        }
        if integrity.lost > 0 {
            failures.insert("\(server.name) lost \(integrity.lost.withCommas) of \(confirmed)", at: 0)
        }
        let unknown =
            "whether \(unchecked.withCommas) of \(confirmed) were lost is unknown, "
            + "because the queues could not be drained"
        guard failures.isEmpty else {
            return "FAILED: " + (failures + (lost == nil ? [unknown] : [])).joined(separator: "; ") + "."
        }
        guard lost != nil else { return "UNKNOWN: \(unknown)." }
        let start = "\(server.name) lost none of \(confirmed) in \(durationText)"
        guard let longest else { return "\(start), and had no outage." }
        let limit = options.maximumOutage.map { ", within the limit of \($0.phrase)" } ?? ""
        return "\(start), and its \(log.count > 1 ? "longest" : "only") outage lasted \(longest)\(limit)."
    }

    private var durationText: String {
        let seconds = (end - start).inSeconds
        return seconds < 600 ? "\(seconds.fixed(0)) s" : "\((seconds / 60).fixed(0)) min"
    }

    private var keyMetrics: [KeyMetric] {
        var basis = "no wait reached \(options.minimumOutage.phrase)"
        if let spread = DurationSample(log.outages.map(\.length)) {
            basis = log.count == 1 ? "one outage" : "worst of \(log.count.withCommas) outages"
            if log.count == log.outages.count && log.count > 2 { basis += "; median \(spread.median.phrase)" }
        }
        let time = longestOutage.map { ($0.hasEnded ? "" : "> ") + $0.length.phrase } ?? "no outage"
        let atRisk = options.loads.reduce(0) { $0 + $1.shape.backlog }
        let rest = unchecked > 0 ? "\(unchecked.withCommas) not checked" : "\(atRisk.withCommas) at risk throughout"
        return [
            .failoverTime(time, note: basis, isBad: exceedsMaximum),
            .longestWait(longestWait.phrase, note: "a confirm usually took \(confirms.summary.p50.phrase)"),
            .messagesLost(lost, note: "\(integrity.confirmed.withCommas) confirmed; \(rest)"),
        ]
    }

    private var remarks: [String] {
        var remarks: [String] = []
        if isCommandCutShort { remarks.append("The command was ended before it had finished.") }
        if longestStall >= options.minimumOutage {
            remarks.append(
                "This program was itself held up for as long as \(longestStall.phrase), which counts as no outage.")
        }
        if unchecked > 0, let blockingReason { remarks.append("The clients' last error was: \(blockingReason).") }
        if !leftQueues.isEmpty {
            remarks.append(
                "The broker deletes \(leftQueues.listed()) after \((LoadQueue.expiry.inSeconds / 60).fixed(0)) minutes "
                    + "without a consumer.")
        }
        return remarks + [network?.remark(hasCuts: false), server.buildRemark].compactMap(\.self)
    }

    /// The summary for a terminal. The caller prints `verdictText` after it.
    package var text: String {
        ([keyMetrics.text] + (remarks.isEmpty ? [] : [""]) + remarks.map { TerminalText.wrap($0) }).joined(
            separator: "\n")
    }

    package var verdictText: String {
        TerminalText.wrap(result)
            + "\nlost \(lost.map(String.init) ?? "unknown"), confirmed \(integrity.confirmed), outages \(log.count)"
    }

    var timeline: Timeline {
        var timeline = Timeline(duration: (end - start).inSeconds)
        timeline.events = log.events.filter { $0.announcement.kind != .end }.map {
            Timeline.Event(
                $0.announcement.text, from: ($0.announcement.time - start).inSeconds,
                to: ($0.until(end) - start).inSeconds,
                isRepair: $0.announcement.isRepair)
        }
        timeline.outages = log.outages.map { (($0.began - start).inSeconds, $0.length.inSeconds) }
        timeline.waits = confirms.waits(during: timeline.outages)
        return timeline
    }

    /// The message counts. Duplicates from resends and from redeliveries are not distinguished.
    private var account: MessageAccount {
        typealias Line = MessageAccount.Line
        var account = MessageAccount()
        account.add(
            "Messages published", integrity.sent, [Line("confirmed", integrity.confirmed)], rest: "not confirmed")
        account.add(
            "Confirmed messages", integrity.confirmed,
            [Line("lost", integrity.lost, isViolation: lost != nil), Line("not checked", unchecked)], rest: "delivered")
        account.add("Delivered again after a lost connection", integrity.duplicatesFlagged)
        return account
    }

    package func html(_ environment: RunEnvironment) -> String {
        var page = ReportPage(title: "Measurement", result: result, isClean: isClean)
        page.metrics(keyMetrics)
        page.charts([.timeline("Faults and outages from \(timeOfDay(start).dropLast(4))", timeline)])
        for remark in remarks where remark != server.buildRemark || server.isSlowBuild { page.paragraph(remark) }
        addOutages(to: &page)
        page.accounts(
            [(server.name, account)],
            explanation: "A message is lost if the broker confirmed it, and then delivered later ones but not this one."
        )
        var runInfo = [
            ("Broker", "\(server.text) at \(options.addresses.map { "\($0)" }.joined(separator: ", "))"),
            ("Load", "One publisher with confirms and one consumer on a quorum queue; \(options.loadDescription)."),
            ("Patience", "A client tries the next address after \(options.patience.phrase) without an answer."),
        ]
        if let failureTimeout { runInfo.append(("cluster.failure_timeout", "\(failureTimeout.withCommas) ms")) }
        return page.html(runInfo: runInfo, environment: environment)
    }

    private func addOutages(to page: inout ReportPage) {
        page.section("Every fault and outage")
        page.paragraph(
            """
            An outage is a time in which the publisher got no confirm, or the consumer no delivery, although one was \
            due. It counts from \(options.minimumOutage.phrase), or right after a fault or a lost connection.
            """)
        let outages = log.outages.sorted { $0.length > $1.length }.prefix(Self.rowLimit)
        let events = log.events.suffix(Self.rowLimit).map(\.announcement)
        if outages.count < log.count || events.count < log.events.count {
            page.paragraph(
                "The table has only the longest \(Self.rowLimit) outages and the last \(Self.rowLimit) faults.")
        }
        let rows =
            events.map { ($0.time, [$0.description, "", ""]) }
            + outages.map { outage in
                let waits = [OutageLog.Wait.Kind.confirm, .delivery].map { outage.lengths[$0]?.phrase ?? "–" }
                return (outage.began, [Self.text(of: outage)] + waits)
            }
        page.table(
            [["time", "event", "no confirm for", "no delivery for"]]
                + rows.sorted { $0.0 < $1.0 }.map { [timeOfDay($0.0)] + $0.1 }, labels: 2)
    }
}
