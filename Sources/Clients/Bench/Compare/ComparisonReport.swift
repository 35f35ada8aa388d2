import ManagementFormat
import Primitives

/// The results of one load on each broker.
package struct ComparisonRow: Sendable {
    let scenario: LoadScenario
    /// Indexed by broker, then by run. Each broker has at least one run.
    let reports: [[LoadReport]]

    package init(scenario: LoadScenario, reports: [[LoadReport]]) {
        (self.scenario, self.reports) = (scenario, reports)
    }

    /// A broker's medians, by their names in JSON.
    fileprivate func medians(of broker: Int) -> [String: Double] {
        let record = RunRecord(
            loads: [(nil, reports[broker].map { SavedValue($0.document) })], name: "", hasAllTails: true)
        return Dictionary(uniqueKeysWithValues: record.figures.map { ($0.key, $0.median) })
    }
}

/// The results of all loads: medians over the runs and, with two brokers, the ratios of the first to the second.
package struct ComparisonReport: Sendable {
    /// At least one.
    let rows: [ComparisonRow]

    package init(rows: [ComparisonRow]) { self.rows = rows }

    /// Whether no message was lost, duplicated or reordered in any run.
    package var isClean: Bool { rows.allSatisfy { $0.reports.joined().allSatisfy(\.isClean) } }

    private var servers: [ServerIdentity] { rows[0].reports.map { $0[0].server } }

    /// The brokers' names. The second gets a suffix if both run the same product.
    private var brokers: [String] {
        servers.enumerated().map { $1.name + ($0 > 0 && $1.name == servers[0].name ? " (compared)" : "") }
    }

    private func comparison(of rows: [ComparisonRow]) -> RunComparison {
        var comparison = RunComparison(
            brokers.enumerated().map { index, broker in
                let loads = rows.map {
                    (rows.count > 1 ? $0.scenario.name : nil, $0.reports[index].map { SavedValue($0.document) })
                }
                return RunRecord(loads: loads, name: broker)
            })
        comparison.isInverted = true
        return comparison
    }

    package var result: String {
        for row in rows {
            for (broker, reports) in zip(brokers, row.reports) {
                guard let failed = reports.first(where: { !$0.isClean }) else { continue }
                return "FAILED: the load '\(row.scenario.name)' on \(broker) ended with \(failed.violations.listed())."
            }
        }
        let rates = rows.map { row in
            (row.scenario.name, brokers.indices.map { row.medians(of: $0)["confirmed_per_s"] ?? 0 })
        }
        guard let (load, fastest) = rates.max(by: { $0.1[0] < $1.1[0] }), fastest[0] > 0 else {
            return "\(brokers.listed()) completed \(rows.count.counted("load")) without an error."
        }
        var sentence = "\(brokers[0]) confirmed \(fastest[0].withCommas) messages per second"
        if rows.count > 1 { sentence += " under its fastest load (\(load))" }
        if brokers.count == 2 { sentence += " against \(fastest[1].withCommas) for \(brokers[1])" }
        let isChecked = rows.allSatisfy { $0.reports[0][0].options.consumers > 0 }
        return sentence + (isChecked ? ", and no message was lost." : "; no consumer checked for losses.")
    }

    /// The method, and the build of the broker under test.
    private var remarks: [String] {
        let runs = rows[0].reports[0].count
        let method = runs == 1 ? "Each load ran once per broker." : "Each figure is the median of \(runs) runs."
        return ["Measured \(servers.map(\.text).listed()). \(method) \(comparison(of: rows).legend)"]
            + servers[0].benchmarkRemarks
    }

    package var text: String {
        let tables = rows.map {
            TerminalText.wrap("\($0.scenario.name): \($0.scenario.title)") + "\n"
                + TerminalText.table(comparison(of: [$0]).figureRows)
        }
        return ([TerminalText.wrap(result)] + tables + remarks.map { TerminalText.wrap($0) }).joined(separator: "\n\n")
    }

    package var svg: String {
        Chart.document(
            heading: ([result] + servers[0].benchmarkRemarks).joined(separator: " "),
            comparison(of: rows).chart("Confirmed"))
    }

    package func html(_ environment: RunEnvironment) -> String {
        var page = ReportPage(title: "Benchmark report", result: result, isClean: isClean)
        page.charts(comparison(of: rows).chart("Confirmed"))
        for remark in remarks { page.paragraph(remark) }
        page.section("Latency")
        page.charts(comparison(of: rows).chart("Median confirm latency"))
        for row in rows {
            page.section("\(row.scenario.name): \(row.scenario.title)")
            page.table(comparison(of: [row]).figureRows)
            page.charts(
                Chart.throughput(
                    "Throughput over time, first run", Array(zip(brokers, row.reports.map { $0[0].confirmedPerSecond }))
                ))
            page.list(row.reports.joined().filter { !$0.isClean }.map(\.result), isWarning: true)
        }
        let accounts = brokers.enumerated().map { index, broker in
            (broker, MessageAccount(rows.flatMap { $0.reports[index] }.reduce(Integrity()) { $0 + $1.integrity }))
        }
        page.accounts(accounts, explanation: LoadReport.accountExplanation)
        let loads = rows.map { ("Load \($0.scenario.name)", $0.reports[0][0].options.summary) }
        return page.html(
            runInfo: zip(["Broker", "Compared with"], servers.map(\.text)) + loads, environment: environment)
    }

    /// The whole report, including the individual runs, as one line of JSON.
    package var json: String {
        let loads = rows.map { row -> JSON in
            let medians = row.reports.indices.map(row.medians)
            let brokers = zip(row.reports, medians).map { reports, medians -> JSON in
                let members = RunRecord.benchmarkKeys.map { ($0, JSON.rounded(medians[$0])) }
                return [
                    "server": .string(reports[0].server.name), "runs": .array(reports.map(\.document)),
                    "medians": .object(Dictionary(uniqueKeysWithValues: members)),
                ]
            }
            var ratios: [String: JSON] = [:]
            for (key, other) in medians.dropFirst().joined() where other > 0 {
                ratios[key] = medians[0][key].map { .rounded($0 / other) }
            }
            return [
                "name": .string(row.scenario.name), "title": .string(row.scenario.title), "brokers": .array(brokers),
                "ratios": .object(ratios),
            ]
        }
        return (["command": "bench", "ok": .bool(isClean), "verdict": .string(result), "loads": .array(loads)] as JSON)
            .description
    }
}
