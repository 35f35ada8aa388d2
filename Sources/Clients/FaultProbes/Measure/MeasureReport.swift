import AMQPClient
package import Bench
import LocalCluster
import ManagementFormat
import Primitives

/// The result of `warren measure`: one run of a script, or several.
package struct MeasureReport: Sendable {
    private static let rowLimit = 200

    /// At least one.
    package let runs: [MeasuredRun]
    package var label: String?
    /// The name of the user's program, and the text of a file that the user has attached.
    package var program: String?
    package var attachment: (name: String, text: String)?
    /// Why the script or the series did not reach its end.
    package var interruption: String?
    /// Known only for the local cluster.
    package var failureTimeout: Int64?
    package var network: ProbeNetwork?

    package init(runs: [MeasuredRun]) { self.runs = runs }

    package var isOk: Bool { interruption == nil && runs.allSatisfy(\.isOk) }

    private var integrity: Integrity { runs.reduce(Integrity()) { $0 + $1.integrity } }
    private var options: MeasureOptions { runs[0].options }
    private var server: ServerIdentity { runs[0].server }
    var record: RunRecord { RunRecord(measurement: SavedValue(document(verdict: "")), name: label ?? server.name) }

    /// The run in which a figure was highest.
    private func worst(_ figure: (MeasuredRun) -> OutageLog.Outage?) -> MeasuredRun {
        runs.max { figure($0)?.length ?? .zero < figure($1)?.length ?? .zero } ?? runs[0]
    }

    package var result: String {
        let (counts, down) = (integrity, Set(runs.flatMap(\.downAtStart)).sorted())
        let confirmed = counts.confirmed.counted("confirmed message")
        let failures = runs.enumerated().flatMap { index, run in
            run.failures.map { runs.count > 1 ? "in run \(index + 1), \($0)" : $0 }
        }
        var problems = [interruption].compactMap(\.self) + failures.prefix(5)
        if failures.count > 5 { problems.append("and \(failures.count - 5) more") }
        if counts.unchecked > 0 {
            problems.append(
                "whether \(counts.unchecked.withCommas) of \(confirmed) were lost is unknown, because the broker may "
                    + "still hold them")
        }
        let prefix = !failures.isEmpty ? "FAILED" : interruption != nil ? "INTERRUPTED" : "UNKNOWN"
        guard isOk else { return "\(prefix): \((problems + down).joined(separator: "; "))." }
        let seconds = runs.reduce(0) { $0 + ($1.end - $1.start).inSeconds }
        let time = seconds < 600 ? "\(seconds.fixed(0)) s" : "\((seconds / 60).fixed(0)) min"
        let (slowest, longest) = (worst(\.longestOutage), worst(\.longestClientWait))
        func within(_ limit: Interval?) -> String { limit.map { ", within the limit of \($0.phrase)" } ?? "" }
        return "\(server.name) lost none of \(confirmed) in \(runs.count > 1 ? "\(runs.count) runs" : time). "
            + "Its \(runs.count > 1 ? "worst " : "")failover time was \(slowest.explanation(of: slowest.longestOutage))"
            + within(options.maximumOutage) + ". The longest client wait was "
            + longest.explanation(of: longest.longestClientWait) + within(options.maximumClientWait)
            + down.map { "; " + $0 }.joined() + "."
    }

    /// - Parameter counts: replaces those of the runs.
    func keyMetrics(_ counts: Integrity? = nil) -> [KeyMetric] {
        let (counts, run) = (counts ?? integrity, runs[0])
        var time = (
            run.phrase(run.longestOutage),
            run.longestOutage?.length ?? .zero < run.resolution ? "no outage" : "one outage"
        )
        if let spread = DurationSample(run.log.outages.map(\.length)), run.log.count > 1,
            spread.maximum >= run.resolution
        {
            time.1 = "worst of \(run.log.count.withCommas) outages; median \(spread.median.phrase)"
        }
        if let worst = run.longestOutage, worst.length >= run.resolution {
            let isUnexplained = worst.cause == nil && !worst.wait.hasLostConnection
            time.1 += worst.wait.reason.map { "; \($0)" } ?? (isUnexplained ? "; no known fault" : "")
        }
        let node = run.longestClientWait.flatMap(run.node).map { "on \($0)" } ?? "on every node"
        let isCutShort = run.longestClientWait?.wait.hasGivenUp == true
        var wait = (run.phrase(run.longestClientWait), node + (isCutShort ? "; ended by --patience" : ""))
        if runs.count > 1, case let figures = record.figures {
            (time, wait) = (figures[0].headline, figures[1].headline)
        }
        let atRisk = options.shapes.reduce(0) { $0 + $1.backlog }
        let rest =
            counts.unchecked > 0
            ? "\(counts.unchecked.withCommas) not checked"
            : counts.removed > 0
                ? "\(counts.removed.withCommas) removed by a policy" : "\(atRisk.withCommas) at risk throughout"
        let hold = runs.map(\.longestHold).max() ?? .zero
        let held = KeyMetric("Held messages", hold.phrase, note: "by the consumer of a failed or slow node")
        return [
            .failoverTime(time.0, note: time.1, isBad: runs.contains(where: \.exceedsOutageLimit)),
            .longestWait(wait.0, note: wait.1, isBad: runs.contains(where: \.exceedsWaitLimit)),
            .messagesLost(counts.knownLosses, note: "\(counts.confirmed.withCommas) confirmed; \(rest)"),
        ] + (hold >= options.minimumOutage ? [held] : [])
    }

    private var remarks: [String] {
        var seen: Set<String> = []
        return (runs.flatMap(\.remarks).prefix(8) + [network?.remark(hasCuts: false)].compactMap(\.self))
            .filter { seen.insert($0).inserted }
    }

    /// A row for each kind of fault, unless there is only one and the key metrics say the same.
    private var faultRows: [[String]] {
        let rows = RunComparison([record]).faultRows
        return rows.count > 2 || rows.count == 2 && runs.count > 1 ? rows : []
    }

    /// The summary for a terminal. The caller prints `verdictText` after it.
    package var text: String {
        let lines =
            record.warnings + remarks + [server.buildRemark].compactMap(\.self) + runs.flatMap(\.notes).prefix(5)
        return [
            keyMetrics().text, TerminalText.table(faultRows),
            lines.map { TerminalText.wrap($0) }.joined(separator: "\n"),
        ]
        .filter { !$0.isEmpty }.joined(separator: "\n\n")
    }

    package var verdictText: String {
        let (counts, outages) = (integrity, runs.reduce(0) { $0 + $1.log.count })
        return TerminalText.wrap(result)
            + "\nlost \(counts.knownLosses.map(String.init) ?? "unknown"), confirmed \(counts.confirmed), "
            + "outages \(outages)"
    }

    package var json: String { document(verdict: result).description }

    /// The members of a single run are at the top, and those of several under `runs`.
    func document(verdict: String) -> JSON {
        var members = runs.count == 1 ? runs[0].members : ["runs": .array(runs.map { .object($0.members) })]
        let common: [String: JSON] = [
            "command": "measure", "ok": .bool(isOk), "verdict": .string(verdict), "label": .optional(label),
            "program": .optional(program), "interrupted": .bool(interruption != nil),
            "failure_timeout_ms": .count(failureTimeout), "network": network?.json(hasCuts: false) ?? .null,
            "confirmed": .count(integrity.confirmed), "lost": .count(integrity.knownLosses),
        ]
        members.merge(common) { $1 }
        return .object(members)
    }

    package func html(_ environment: RunEnvironment) -> String {
        var page = ReportPage(title: label.map { "Measurement: \($0)" } ?? "Measurement", result: result, isClean: isOk)
        page.metrics(keyMetrics())
        for warning in record.warnings { page.warning(warning) }
        if runs.count > 1 { page.table(faultRows) }
        addTimeline(to: &page)
        if runs.count == 1 { page.table(faultRows) }
        for remark in remarks + [server.isSlowBuild ? server.buildRemark : nil].compactMap(\.self) {
            page.paragraph(remark)
        }
        page.list(runs.flatMap(\.notes), isWarning: true)
        addOutages(to: &page)
        page.accounts(
            [(server.name, MessageAccount(integrity))],
            explanation: "A message is lost if the broker confirmed it, and has delivered later ones while no failed "
                + "connection could hold it any more.")
        if let attachment {
            page.section(attachment.name)
            page.code(attachment.text)
        }
        var runInfo = [
            ("Broker", "\(server.text) at \(options.addresses.map(\.description).joined(separator: ", "))"),
            (
                "Load",
                "\(options.loadDescription). A lane is a publisher with confirms and a consumer on one quorum queue."
            ),
            ("Patience", "A client tries the next address after \(options.patience.phrase) without an answer."),
        ]
        if let program { runInfo.append(("Faults by", program)) }
        if let failureTimeout { runInfo.append(("cluster.failure_timeout", "\(failureTimeout.withCommas) ms")) }
        return page.html(runInfo: runInfo, environment: environment)
    }

    func addTimeline(to page: inout ReportPage) {
        let run = worst(\.longestOutage)
        let caption =
            "Faults and outages\(runs.count > 1 ? " of the worst run" : "") "
            + "from \(run.timeOfDay(run.start).dropLast(4))"
        page.charts([.timeline(caption, Timeline(measurement: SavedValue(.object(run.members))))])
    }

    func addOutages(to page: inout ReportPage) {
        page.section("Every fault and outage")
        page.paragraph(
            """
            In an outage, the queue delivered nothing although messages were ready, or more than half of the lanes got \
            no confirm. The longest one is the failover time. A client wait is that of one lane. Both count from \
            \(options.minimumOutage.phrase), or right after a fault or a lost connection. Each run shows at most its \
            longest \(Self.rowLimit / runs.count) waits and as many faults.
            """)
        let rows = runs.flatMap { run in
            let outages = (run.log.outages + run.log.clientWaits).sorted { $0.length > $1.length }
                .prefix(Self.rowLimit / runs.count).filter(run.isWorthALine)
            let rows =
                run.log.events.suffix(Self.rowLimit / runs.count).map {
                    ($0.announcement.time, [$0.announcement.description, "", ""])
                }
                + outages.map { outage in
                    (
                        outage.began,
                        [run.text(of: outage)] + [.confirm, .delivery].map { outage.lengths[$0]?.phrase ?? "–" }
                    )
                }
            return rows.sorted { $0.0 < $1.0 }.map { [run.timeOfDay($0.0)] + $0.1 }
        }
        page.table([["time", "event", "no confirm for", "no delivery for"]] + rows, labels: 2)
    }
}
