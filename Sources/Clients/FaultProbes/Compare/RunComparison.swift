package import Bench
import ManagementClient
import Primitives

/// The report of `warren compare`: several saved runs side by side.
package struct RunComparison: Sendable {
    private static let faultLimit = 8

    private let runs: [SavedRun]

    /// - Parameter runs: at least one.
    package init(_ runs: [SavedRun]) { self.runs = runs }

    private var conditions: [(name: String, values: [String], differs: Bool)] {
        var seen: Set<String> = []
        return runs.flatMap(\.conditions).map(\.name).filter { seen.insert($0).inserted }.compactMap { name in
            let values = runs.map { $0.conditions.first { $0.name == name }?.value }
            let distinctValues = Set(values.compactMap(\.self))
            return distinctValues.isEmpty ? nil : (name, values.map { $0 ?? "–" }, distinctValues.count > 1)
        }
    }

    private var effects: [(fault: String, run: String, time: Double?)] {
        let all = runs.flatMap { run in run.effects.map { (fault: $0.fault, run: run.name, time: $0.time) } }
        let longestByFault = Dictionary(all.map { ($0.fault, $0.time ?? .infinity) }, uniquingKeysWith: max)
        let faults = longestByFault.sorted { ($1.value, $0.key) < ($0.value, $1.key) }.prefix(Self.faultLimit)
        return faults.flatMap { fault in all.filter { $0.fault == fault.key } }
    }

    package var result: String {
        let kind = runs.contains { $0.effects.count > 1 } ? "failover time of the slowest fault" : "failover time"
        let failed = runs.filter { $0.hasFailed && $0.lost == 0 }.map(\.name)
        let times = runs.map { "\($0.failoverTime) in \($0.name)" }
        let losses = runs.filter { $0.lost != 0 }.map { run in
            run.lost.map { "\(run.name) lost \($0.counted("message"))" } ?? "the losses of \(run.name) are unknown"
        }
        let differences = conditions.filter(\.differs).map(\.name)
        return "The \(kind) was \(runs.count == 2 ? times.joined(separator: " against ") : times.listed()); "
            + (losses.isEmpty ? "no confirmed message was lost" : losses.listed())
            + (failed.isEmpty ? "" : ", but \(failed.listed()) FAILED another check")
            + (differences.isEmpty ? "." : "; the runs differ in \(differences.listed()).")
    }

    private var metricRows: [[String]] {
        [
            [""] + runs.map(\.name), ["Failover time"] + runs.map(\.failoverTime),
            ["Longest wait"] + runs.map { $0.longestWait.map(SavedRun.phrase) ?? "–" },
            ["Messages lost"] + runs.map { $0.lost?.withCommas ?? "unknown" },
            ["Messages confirmed"] + runs.map(\.confirmed.withCommas),
            ["Own verdict"] + runs.map { $0.lost == nil ? "unknown" : $0.hasFailed ? "FAILED" : "ok" },
        ]
    }

    private func conditionRows(thatDiffer: Bool) -> [[String]] {
        let rows = conditions.filter { $0.differs == thatDiffer }.map { [$0.name] + $0.values }
        return rows.isEmpty ? [] : [["condition"] + runs.map(\.name)] + rows
    }

    /// The tables for a terminal. The caller prints `verdictText` after them.
    package var text: String {
        let longest = effects.compactMap(\.time).max() ?? 0
        let bars = effects.map { fault, run, time in
            let length = time.map { longest > 0 ? max(1, Int($0 / longest * 30)) : 1 } ?? 30
            guard time != 0 else { return [fault, run, "no outage"] }
            return [fault, run, time.map(SavedRun.phrase) ?? "no recovery", String(repeating: "█", count: length)]
        }
        let tables = [(metricRows, 1), (bars, 4), (conditionRows(thatDiffer: true), 1)].filter { !$0.0.isEmpty }
        return tables.map { TerminalText.table($0.map { $0.map(\.printable) }, labels: $1) }.joined(separator: "\n\n")
    }

    package var verdictText: String { TerminalText.wrap(result.printable) }

    package func html(_ environment: RunEnvironment) -> String {
        var page = ReportPage(
            title: "Comparison", result: result, isClean: runs.allSatisfy { $0.lost == 0 && !$0.hasFailed })
        page.metrics(metricRows[1...3].map { KeyMetric($0[0], values: Array(zip(runs.map(\.name), $0.dropFirst()))) })
        if !effects.isEmpty {
            page.charts([
                .outages("The outage after each fault", effects.map { ("\($0.fault), \($0.run)", 0, $0.time) })
            ])
        }
        if case let rows = conditionRows(thatDiffer: true), !rows.isEmpty {
            page.section("Conditions that differ", isOpen: true)
            page.table(rows)
        }
        if runs.contains(where: { $0.timeline != nil }) { page.section("Timelines") }
        for run in runs {
            guard var timeline = run.timeline else { continue }
            timeline.duration = runs.compactMap(\.timeline?.duration).max() ?? 0
            page.charts([.timeline(run.name, timeline)])
        }
        page.section("Other conditions")
        page.paragraph(
            """
            For a run of 'warren failover', a fault's time is the median of its trials. For one of 'warren measure', \
            it is the longest outage with that cause.
            """)
        page.table(conditionRows(thatDiffer: false))
        return page.html(runInfo: [], environment: environment)
    }
}
