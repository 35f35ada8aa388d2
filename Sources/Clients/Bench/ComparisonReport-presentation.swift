import Primitives

extension ComparisonReport {
    private var runs: Int { rows.first?.reports.first?.count ?? 0 }

    /// The brokers' names. The second gets a suffix if both run the same product.
    private var brokers: [String] {
        let names = rows.first?.reports.map { $0.last?.server.name ?? "" } ?? []
        return names.count == 2 && names[0] == names[1] ? [names[0], names[1] + " (compared)"] : names
    }

    package var result: String {
        for row in rows {
            for (broker, reports) in zip(brokers, row.reports) {
                guard let failed = reports.first(where: { !$0.isClean }) else { continue }
                return "FAILED: the load '\(row.scenario.name)' on \(broker) ended with \(failed.violations.listed())."
            }
        }
        let rate = ComparisonRow.Metric.confirmed
        let fastestRow = rows.filter { $0.median(rate, of: 0) ?? 0 > 0 }
            .max { $0.median(rate, of: 0) ?? 0 < $1.median(rate, of: 0) ?? 0 }
        guard let fastestRow else {
            return "\(brokers.listed()) completed \(rows.count.counted("load")) without an error."
        }
        let rates = brokers.indices.map { (fastestRow.median(rate, of: $0) ?? 0).withCommas }
        var sentence = "\(brokers[0]) confirmed \(rates[0]) messages per second"
        if rows.count > 1 { sentence += " under its fastest load (\(fastestRow.scenario.name))" }
        if brokers.count == 2 { sentence += " against \(rates[1]) for \(brokers[1])" }
        let isChecked = rows.allSatisfy { $0.reports[0][0].options.consumers > 0 }
        return sentence + (isChecked ? ", and no message was lost." : "; no consumer checked for losses.")
    }

    private var methodDescription: String {
        (runs == 1 ? "Each load ran once per broker." : "Each figure is the median of \(runs) runs.")
            + (brokers.count == 2 ? " The ratio is the first broker's figure divided by the second's." : "")
    }

    private func table(_ row: ComparisonRow) -> [[String]] {
        var table = [["figure"] + brokers + (brokers.count == 2 ? ["ratio"] : [])]
        for metric in ComparisonRow.Metric.all {
            let medians = row.reports.indices.map { row.median(metric, of: $0) }
            let isSupported = row.reports.joined().allSatisfy { $0.confirmLatency.count >= metric.samples }
            guard isSupported, medians.contains(where: { $0 != nil }) else { continue }
            var cells = [metric.title]
            for median in medians {
                cells.append(median.map { metric.digits == 0 ? $0.withCommas : $0.fixed(metric.digits) } ?? "–")
            }
            if brokers.count == 2 { cells.append(row.ratio(metric).map { "× \($0.fixed($0 < 0.995 ? 3 : 1))" } ?? "–") }
            table.append(cells)
        }
        return table
    }

    private var servers: [String] { rows.first?.reports.map { $0.last?.server.text ?? "" } ?? [] }
    /// Remarks on the build of the broker under test. The other broker's build appears only in `servers`.
    private var buildRemarks: [String] { rows.first?.reports.first?.last?.server.benchmarkRemarks ?? [] }

    package var text: String {
        var parts = [TerminalText.wrap(result)]
        for row in rows {
            parts.append(
                TerminalText.wrap("\(row.scenario.name): \(row.scenario.title)") + "\n" + TerminalText.table(table(row))
            )
        }
        parts.append(TerminalText.wrap("Measured \(servers.listed()). \(methodDescription)"))
        parts += buildRemarks.map { TerminalText.wrap($0) }
        return parts.joined(separator: "\n\n")
    }

    private func chart(_ caption: String, _ metric: ComparisonRow.Metric, unit: String) -> [Chart] {
        var bars: [Chart.Bar] = []
        for row in rows {
            for (index, broker) in brokers.enumerated() {
                guard let value = row.median(metric, of: index) else { continue }
                bars.append(
                    Chart.Bar(
                        index == 0 ? row.scenario.name : "", [Chart.Segment(broker, index == 0 ? .blue : .grey, value)],
                        note: metric.digits == 0 ? value.withCommas : value.fixed(metric.digits)))
            }
        }
        return bars.isEmpty ? [] : [.bars(caption, bars, unit: unit)]
    }

    private var throughput: [Chart] { chart("Throughput", .confirmed, unit: "confirmed messages/s") }

    package var svg: String { Chart.document(heading: ([result] + buildRemarks).joined(separator: " "), throughput) }

    package func html(_ environment: RunEnvironment) -> String {
        var page = ReportPage(title: "Benchmark report", result: result, isClean: isClean)
        page.charts(throughput)
        for text in [methodDescription] + buildRemarks { page.paragraph(text) }
        page.section("Latency")
        page.charts(chart("Median confirm latency", .medianLatency, unit: "ms"))
        for row in rows {
            page.section("\(row.scenario.name): \(row.scenario.title)")
            page.table(table(row))
            let lines = row.reports.enumerated().map { index, reports in
                Chart.Line(
                    brokers[index], index == 0 ? .blue : .grey,
                    reports[0].confirmedPerSecond.enumerated().map { (Double($0.offset + 1), Double($0.element)) })
            }
            if lines.contains(where: { $0.points.count > 1 }) {
                let caption = "Throughput over time" + (runs > 1 ? ", first run" : "")
                page.charts([.lines(caption, lines, x: "seconds after the warm-up", y: "messages/s")])
            }
            page.list(row.reports.joined().filter { !$0.isClean }.map(\.result), isWarning: true)
        }
        let accounts = brokers.enumerated().map { index, broker in
            (broker, MessageAccount(rows.flatMap { $0.reports[index] }.reduce(Integrity()) { $0 + $1.integrity }))
        }
        page.accounts(accounts, explanation: LoadReport.accountExplanation)
        var runInfo = Array(zip(["Broker", "Compared with"], servers))
        runInfo += rows.map { ("Load \($0.scenario.name)", $0.reports[0][0].options.summary) }
        return page.html(runInfo: runInfo, environment: environment)
    }
}
