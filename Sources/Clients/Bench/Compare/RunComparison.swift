import ManagementFormat
import Primitives

/// Several runs side by side, each compared with the first.
package struct RunComparison: Sendable {
    /// The same figure of every run; nil where a run lacks it.
    private struct Row {
        let figures: [Figure?]
        let first: Figure

        var label: String {
            first.subject.map { "\($0): \(first.name.prefix(1).lowercased() + first.name.dropFirst())" } ?? first.name
        }
        var inSeconds: Bool { first.unit == "ms" && figures.allSatisfy { $0?.samples[0] ?? 1_000 >= 1_000 } }
    }

    private static let colours: [Palette] = [.blue, .orange, .green, .violet, .grey, .red, .ink, .faint]

    private let runs: [RunRecord]
    private let rows: [Row]
    /// The comparison fails if a run is worse than the first by more than this factor, or has failed itself.
    package var maximumRatio: Double?
    /// Whether a ratio has the first run's figure as its numerator.
    var isInverted = false

    /// - Parameter runs: at least one.
    package init(_ runs: [RunRecord]) {
        self.runs = runs
        var seen: Set<[String?]> = []
        let distinct = runs.flatMap(\.figures).filter { seen.insert([$0.subject, $0.name]).inserted }
        rows = (distinct.filter { $0.subject == nil } + distinct.filter { $0.subject != nil }).map { first in
            Row(
                figures: runs.map { $0.figures.first { $0.name == first.name && $0.subject == first.subject } },
                first: first)
        }
    }

    private var conditions: [(name: String, values: [String], differs: Bool)] {
        var seen: Set<String> = []
        return runs.flatMap(\.conditions).map(\.name).filter { seen.insert($0).inserted }.compactMap { name in
            let values = runs.map { $0.conditions.first { $0.name == name }?.value }
            let distinctValues = Set(values.compactMap(\.self))
            return distinctValues.isEmpty ? nil : (name, values.map { $0 ?? "–" }, distinctValues.count > 1)
        }
    }

    // MARK: The verdict

    /// A clause for each reason why the runs do not meet `maximumRatio`.
    private var failures: [String] {
        guard let maximumRatio else { return [] }
        var failures = runs.dropFirst().filter { !$0.isOk }.map { "\($0.name) has failed its own checks" }
        for (index, run) in runs.enumerated().dropFirst() {
            let pairs = rows.compactMap { row in
                row.figures[0].flatMap { first in row.figures[index].map { (row, first, $0) } }
            }
            if pairs.isEmpty { failures.append("\(run.name) has no figure in common with \(runs[0].name)") }
            if case let missing = runs[0].subjects.subtracting(run.subjects), !missing.isEmpty {
                failures.append("\(run.name) has not measured \(missing.sorted().listed())")
            }
            for (row, first, figure) in pairs where figure.isDecisive && figure.isWorse(than: first, by: maximumRatio) {
                failures.append(
                    "'\(row.label)' is \(figure.phrase()) in \(run.name) against \(first.phrase()) in \(runs[0].name), "
                        + "beyond --max-ratio \(maximumRatio)")
            }
        }
        return failures
    }

    package var isOk: Bool { failures.isEmpty }

    private static func text(ratio: Double) -> String { ratio.fixed(ratio < 0.995 ? 3 : ratio < 10 ? 2 : 1) }

    /// The first figure that all runs have, and how certain the difference between two runs is.
    private var finding: String {
        guard let row = rows.first(where: { $0.figures.allSatisfy { $0 != nil } }) else {
            return "The runs have no figure in common."
        }
        let figures = row.figures.compactMap(\.self)
        let values = zip(figures, runs).map { "\($0.phrase(inSeconds: row.inSeconds)) in \($1.name)" }
        guard figures.count == 2 else { return "\(row.label): \(values.listed())." }
        let ratio = figures[1].ratio(to: figures[0]).map {
            ", \(Self.text(ratio: $0)) times as \(row.first.isRate ? "many" : "long")"
        }
        let counts = figures.map(\.samples.count)
        let basis = counts[0] == counts[1] ? "\(counts[0]) runs each" : "\(counts[0]) and \(counts[1]) runs"
        let certainty =
            counts.contains(1)
            ? "A single run has no spread, so the difference may be chance."
            : "The difference is \(figures[0].overlaps(figures[1]) ? "within" : "beyond") the spread of \(basis)."
        return "\(row.label): \(values.joined(separator: " against "))\(ratio ?? ""). \(certainty)"
    }

    package var result: String {
        guard isOk else { return "FAILED: \(failures.prefix(4).joined(separator: "; ")). \(finding)" }
        let failed = runs.filter { !$0.isOk && $0.lost == 0 }.map(\.name)
        let losses = runs.filter { $0.lost != 0 }.map { run in
            run.lost.map { "\(run.name) lost \($0.counted("message"))" } ?? "the losses of \(run.name) are unknown"
        }
        let haveOtherFaults = runs.contains { $0.subjects != runs[0].subjects }
        let differences = (haveOtherFaults ? ["their faults or loads"] : []) + conditions.filter(\.differs).map(\.name)
        return finding + (losses.isEmpty ? " No confirmed message was lost" : " But " + losses.listed())
            + (failed.isEmpty ? "" : ", but \(failed.listed()) FAILED another check")
            + (differences.isEmpty ? "." : "; the runs differ in \(differences.listed()).")
    }

    // MARK: Tables

    private var hasRanges: Bool { rows.contains { $0.figures.contains { $0?.samples.count ?? 0 > 1 } } }

    /// The medians with their ranges, and the ratios.
    var figureRows: [[String]] {
        let ratioHeadings = runs.count == 2 ? ["ratio"] : runs.dropFirst().map { "ratio of \($0.name)" }
        return [[hasRanges ? "median (range)" : ""] + runs.map(\.name) + ratioHeadings]
            + rows.map { row in
                let ratios = row.figures.dropFirst().map { figure -> String in
                    guard let figure, let first = row.figures[0], let ratio = figure.ratio(to: first) else {
                        return "–"
                    }
                    let isWithinSpread = max(figure.samples.count, first.samples.count) > 1 && figure.overlaps(first)
                    return "\(isWithinSpread ? "≈" : "×") \(Self.text(ratio: isInverted ? 1 / ratio : ratio))"
                }
                return ["\(row.label), \(row.inSeconds ? "s" : row.first.unit)"]
                    + row.figures.map { $0?.cell(inSeconds: row.inSeconds) ?? "–" } + ratios
            }
    }

    var legend: String {
        guard runs.count > 1 else { return "" }
        return
            (isInverted
            ? "The ratio is \(runs[0].name)'s figure divided by the other's."
            : "A ratio is relative to \(runs[0].name).")
            + (hasRanges ? " With ≈, the difference is within the spread." : "")
    }

    /// For a single run: a row for each kind of fault, with its worst of each repetition.
    package var faultRows: [[String]] {
        let byFault = rows.filter { $0.first.subject != nil }
        let count = rows.first?.first.samples.count ?? 1
        return [
            [
                count > 1 ? "median (range) of \(count) runs, ms" : "worst of each fault, ms", "failover time",
                "longest client wait",
            ]
        ]
            + stride(from: 0, to: byFault.count - 1, by: 2).map { index in
                [byFault[index].first.subject ?? ""]
                    + byFault[index...index + 1].map { $0.first.cell() }
            }
    }

    private var countRows: [[String]] {
        [
            ["Messages lost"] + runs.map { $0.lost?.withCommas ?? "unknown" },
            ["Messages confirmed"] + runs.map(\.confirmed.withCommas),
            ["Own verdict"] + runs.map { $0.isOk ? "ok" : "FAILED" },
        ]
    }

    private func conditionRows(thatDiffer: Bool) -> [[String]] {
        let rows = conditions.filter { $0.differs == thatDiffer }.map { [$0.name] + $0.values }
        return rows.isEmpty ? [] : [["condition"] + runs.map(\.name)] + rows
    }

    private var warnings: [String] {
        runs.flatMap { run in run.warnings.prefix(3).map { "\(run.name): \($0)" } }
    }

    /// The lines for a terminal, the verdict last.
    package var text: String {
        let tables = [figureRows + countRows, conditionRows(thatDiffer: true)].map { TerminalText.table($0) }
        let parts =
            [tables[0], TerminalText.wrap(legend), tables[1]] + (warnings + [result]).map { TerminalText.wrap($0) }
        return parts.filter { !$0.isEmpty }.joined(separator: "\n\n")
    }

    // MARK: The page

    /// A bar for each run and each fault or load; none if no run has the figure.
    func chart(_ name: String) -> [Chart] {
        let named = rows.filter { $0.first.name == name }
        let shown = named.count > 1 ? named.filter { $0.first.subject != nil }.prefix(12) : named[...]
        let bars = shown.flatMap { row in
            runs.indices.compactMap { index -> Chart.Bar? in
                guard let figure = row.figures[index] else { return nil }
                let segment = Chart.Segment(
                    runs[index].name, Self.colours[index % Self.colours.count],
                    figure.median.isFinite ? figure.median : 0)
                let label = [row.first.subject, runs[index].name].compactMap(\.self).joined(separator: ", ")
                return Chart.Bar(label, [segment], note: figure.phrase())
            }
        }
        return shown.first.map { [.bars(name, bars, unit: $0.first.unit)] } ?? []
    }

    package func html(_ environment: RunEnvironment) -> String {
        var page = ReportPage(title: "Comparison", result: result, isClean: isOk && runs.allSatisfy(\.isOk))
        let metrics = rows.prefix(2).map { row in
            KeyMetric(
                row.label, values: zip(runs, row.figures).map { ($0.name, $1?.phrase(inSeconds: row.inSeconds) ?? "–") }
            )
        }
        page.metrics(
            metrics + [KeyMetric("Messages lost", values: Array(zip(runs.map(\.name), countRows[0].dropFirst())))])
        page.table(figureRows + countRows.dropFirst())
        page.paragraph(legend)
        for warning in warnings { page.warning(warning) }
        for row in rows.prefix(2) { page.charts(chart(row.first.name)) }
        if runs.contains(where: { $0.timeline != nil }) { page.section("Timelines of the worst runs") }
        for run in runs {
            guard var timeline = run.timeline else { continue }
            timeline.duration = runs.compactMap(\.timeline?.duration).max() ?? 0
            page.charts([.timeline(run.name, timeline)])
        }
        page.section("Conditions of the runs", isOpen: conditions.contains(where: \.differs))
        page.table(conditionRows(thatDiffer: true))
        page.table(conditionRows(thatDiffer: false))
        page.paragraph(
            "A run of 'warren failover' has a sample for each trial, and one of 'warren measure' its worst of each run."
        )
        return page.html(runInfo: nil, environment: environment)
    }
}
