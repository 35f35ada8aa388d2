package import Bench
import ManagementFormat
import Primitives

/// A series of trials as its JSON describes it, with which another series can be compared.
package struct FailoverBaseline: Sendable {
    /// Of one figure, in milliseconds.
    fileprivate struct Percentiles {
        let count: Double
        let median: Double
        let p99: Double
    }

    /// The fault and the target.
    fileprivate let subject: [String?]
    fileprivate let conditions: [String: String]
    /// Nil if no trial recovered.
    fileprivate let times: Percentiles?
    /// The time until all queues had leaders; nil without an observer.
    fileprivate let allLed: Percentiles?
    fileprivate let isInterrupted: Bool

    /// Returns the series of the cluster under test in a file that `--json` has written.
    package static func all(in file: SavedValue) -> [FailoverBaseline] {
        (file["runs"].exists ? file["runs"].items : [file]).filter { $0["compared"].flag != true }.map(
            FailoverBaseline.init)
    }

    private init(_ series: SavedValue) {
        func percentiles(_ name: String) -> Percentiles? {
            guard case let figure = series["summary"].required[name], figure.exists else { return nil }
            let values = ["n", "p50", "p99"].map { figure[$0].required.number ?? 0 }
            return Percentiles(count: values[0], median: values[1], p99: values[2])
        }
        subject = [series["fault"].required.text, series["target"].text ?? "queue"]
        let absent = ["--sync-time": Interval.zero.phrase, "--latency": "0 ms"]
        conditions = Dictionary(
            uniqueKeysWithValues: RunRecord.conditions(ofTrials: series).map { ($0, $1 ?? absent[$0]) }
        ).compactMapValues(\.self)
        (times, allLed, isInterrupted) = (
            percentiles("unavailability_ms"), percentiles("all_led_ms"), series["interrupted"].flag == true
        )
    }

    fileprivate init(_ report: FailoverReport) { self.init(SavedValue(report.document)) }
}

/// A series beside its baseline.
package struct FailoverComparison: Sendable {
    struct Line: Sendable {
        let name: String
        let before: Double
        let now: Double
        let limit: Double

        var isWorse: Bool { now > limit }

        var text: String {
            let change = before > 0 ? (now / before - 1) * 100 : 0
            return
                "\(name): \(before.fixed(1)) ms before, \(now.fixed(1)) ms now "
                + "(\(change >= 0 ? "+" : "")\(change.fixed(0)) %), "
                + "limit \(limit.fixed(1)) ms" + (isWorse ? ": REGRESSION" : "")
        }
    }

    /// The milliseconds that a median may be slower beyond the tolerance, which absorbs the noise in short times.
    private static let floor = 5.0
    private static let noRecovery = BenchError.invalidOption(
        "cannot compare with the baseline: one of the runs has no trial that recovered")

    private(set) var lines: [Line] = []
    let title: String
    private let tolerance: Double
    /// Differences between the runs that could hide a regression or report a false one.
    private(set) var warnings: [String] = []

    /// Pairs each series of the cluster under test with the same fault in the baseline, if the baseline has it.
    ///
    /// - Throws: `invalidOption` if there is no such pair, or if its conditions differ.
    @discardableResult
    static func pair(_ series: [FailoverReport], with baselines: [FailoverBaseline]) throws(BenchError) -> [(
        FailoverReport, FailoverBaseline
    )] {
        var pairs: [(FailoverReport, FailoverBaseline)] = []
        for report in series where !report.options.isCompared {
            guard case let now = FailoverBaseline(report),
                let before = baselines.first(where: { $0.subject == now.subject })
            else { continue }
            for (name, value) in now.conditions.sorted(by: <) where name.hasPrefix("--") {
                try require(
                    before.conditions[name] ?? value == value,
                    "cannot compare with the baseline: \(name) was \(before.conditions[name] ?? "") there "
                        + "and is \(value) here; "
                        + "'warren compare' shows runs with different conditions")
            }
            guard before.times != nil else { throw noRecovery }
            pairs.append((report, before))
        }
        try require(!pairs.isEmpty, "the baseline has none of the faults of this run with the same target")
        return pairs
    }

    /// - Parameter tolerance: the percentage by which a median may exceed the baseline's. The 99th percentile, or the
    ///   worst of a few trials, gets twice the percentage and four times the floor.
    /// - Throws: `invalidOption` if the runs are not comparable.
    package static func all(of series: [FailoverReport], with baselines: [FailoverBaseline], tolerance: Double)
        throws(BenchError) -> [FailoverComparison]
    {
        try pair(series, with: baselines).map { report, before throws(BenchError) in
            try FailoverComparison(report, before, tolerance)
        }
    }

    private init(_ report: FailoverReport, _ before: FailoverBaseline, _ tolerance: Double) throws(BenchError) {
        (self.tolerance, title) = (tolerance, report.options.title)
        let now = FailoverBaseline(report)
        guard now.times != nil else { throw Self.noRecovery }
        let figures = [
            (report.options.figureName, before.times, now.times), ("all elections", before.allLed, now.allLed),
        ]
        for case let (name, before?, now?) in figures.prefix(report.options.idleQueues > 0 ? 2 : 1) {
            // Below 100 trials, the 99th percentile is the worst trial.
            let tail = (before.count >= 100) != (now.count >= 100) ? "tail" : now.count >= 100 ? "p99" : "worst"
            for (kind, before, now, times) in [
                ("median", before.median, now.median, 1.0), (tail, before.p99, now.p99, 2),
            ] {
                let limit = before * (1 + tolerance * times / 100) + Self.floor * times * times
                lines.append(Line(name: "\(name), \(kind)", before: before, now: now, limit: limit))
            }
        }
        if before.isInterrupted { warnings.append("Warning: the baseline's run was interrupted.") }
        if let before = before.conditions["build"], let now = now.conditions["build"], before != now {
            warnings.append("Warning: the baseline measured a \(before) build, and this run a \(now) build.")
        }
        if let before = before.conditions["relay"], let now = now.conditions["relay"], before != now {
            warnings.append("Warning: only \(now == "yes" ? "this run" : "the baseline") went through the relay.")
        }
    }

    package var isWithinTolerance: Bool { !lines.contains(where: \.isWorse) }

    /// Describes the first metric that exceeds its limit, as a clause.
    var regression: String? {
        lines.first(where: \.isWorse).map {
            let (before, now) = (Interval(inSeconds: $0.before / 1_000), Interval(inSeconds: $0.now / 1_000))
            let name = $0.name.split(separator: ", ").reversed().joined(separator: " ")
            return "the \(name) of \(title) rose from the baseline's \(before.phrase) to \(now.phrase)"
        }
    }

    var json: [JSON] {
        lines.map {
            [
                "series": .string(title), "figure": .string($0.name), "baseline_ms": .rounded($0.before),
                "now_ms": .rounded($0.now), "limit_ms": .rounded($0.limit), "regression": .bool($0.isWorse),
            ]
        }
    }

    /// The tolerance, and a line for each metric.
    package var text: String {
        let head =
            "Fault \(title) compared with the baseline "
            + "(tolerance for the median: \(tolerance.fixed(0)) % + \(Self.floor.fixed(0)) ms):"
        return ([head] + lines.map { "  " + $0.text } + warnings).joined(separator: "\n")
    }
}
