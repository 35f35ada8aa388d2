package import Bench
import ManagementFormat
import Primitives

/// An earlier run, decoded from its JSON report, with which the current run is compared.
package struct FailoverBaseline: Decodable, Sendable {
    /// The percentiles of one metric, in milliseconds.
    package struct Percentiles: Decodable, Sendable {
        /// The number of trials.
        package var n: Int
        package var p50: Double
        package var p99: Double
    }

    package struct Summary: Decodable, Sendable {
        /// Nil if no trial recovered.
        package var unavailability_ms: Percentiles?
        /// The time until all queues had leaders; nil without an observer.
        package var all_led_ms: Percentiles?
    }

    /// How the nodes of a local cluster were connected.
    package struct Network: Decodable, Sendable {
        var method: String
        var latency_ms: UInt32
    }

    /// A file written by `--json`: a single run, or several under `runs`.
    package struct File: Decodable, Sendable {
        package let runs: [FailoverBaseline]

        private enum Key: String, CodingKey { case runs }

        package init(from decoder: any Decoder) throws {
            let nestedRuns = try decoder.container(keyedBy: Key.self).decodeIfPresent(
                [FailoverBaseline].self, forKey: .runs)
            runs = try (nestedRuns ?? [FailoverBaseline(from: decoder)]).filter { $0.compared != true }
        }
    }

    /// The run measured the cluster given by `--compare`. Older files lack this field.
    package var compared: Bool?
    package var fault: String
    /// The value of `--target`. Older files lack this field, and measured a queue.
    package var target: String?
    package var clients: String
    package var interval_ms: Double
    /// The body size in bytes.
    package var size: Int
    /// The number of queues besides the measured one.
    package var idle_queues: Int
    /// The values of `--backlog` and `--sync-time`. Older files lack them.
    package var backlog: Int?
    package var sync_time_ms: Double?
    /// The broker's build type. Older files and other brokers lack it.
    package var server_build: String?
    package var network: Network?
    package var summary: Summary
    /// Older files lack this field.
    package var interrupted: Bool?

    fileprivate func measures(_ options: FailoverOptions) -> Bool {
        !options.isCompared && fault == options.fault.rawValue && (target ?? "queue") == options.target.rawValue
    }

    /// - Throws: `invalidOption` if the conditions differ, or no trial of this run recovered.
    fileprivate func percentiles(comparableWith options: FailoverOptions) throws(BenchError) -> Percentiles {
        func rate(_ interval: Double) -> String { (1_000 / interval).fixed(2).replacing(".00", with: "") }
        let (before, now) = (interval_ms.fixed(3), options.interval.inMilliseconds.fixed(3))
        let pairs = [
            ("fault", fault, options.fault.rawValue), ("clients", clients, options.clients.rawValue),
            ("rate", rate(interval_ms), rate(before == now ? interval_ms : options.interval.inMilliseconds)),
            ("interval", before, now), ("size", "\(size)", "\(options.bodySize)"),
            ("queues", "\(idle_queues + 1)", "\(options.idleQueues + 1)"),
            ("backlog", "\(backlog ?? options.backlogCount)", "\(options.backlogCount)"),
            ("sync-time", (sync_time_ms ?? 0).fixed(3), options.syncTime.inMilliseconds.fixed(3)),
            ("latency", "\(network?.latency_ms ?? 0)", "\(options.network?.latency ?? 0)"),
        ]
        for (name, before, now) in pairs where before != now {
            throw .invalidOption(
                "cannot compare with the baseline: --\(name) was \(before) there and is \(now) here; "
                    + "'warren compare' shows runs with different conditions")
        }
        guard let percentiles = summary.unavailability_ms else { throw FailoverComparison.noRecovery }
        return percentiles
    }
}

/// Two runs side by side.
package struct FailoverComparison: Sendable {
    /// The slowdown that does not count as a regression: a percentage of the baseline, plus a floor that absorbs noise
    /// in short times. The 99th percentile, or the worst of a few trials, gets twice the percentage and four times the
    /// floor.
    package struct Tolerance: Hashable, Sendable {
        package var percent: Double
        /// Milliseconds.
        package var floor: Double

        package init(percent: Double = 25, floor: Double = 5) {
            self.percent = percent
            self.floor = floor
        }
    }

    struct Line: Hashable, Sendable {
        let name: String
        let before: Double
        let now: Double
        let limit: Double

        var isWorse: Bool { now > limit }

        var text: String {
            let change = before > 0 ? (now / before - 1) * 100 : 0
            let sign = change >= 0 ? "+" : ""
            return "\(name): \(before.fixed(1)) ms before, \(now.fixed(1)) ms now (\(sign)\(change.fixed(0)) %), "
                + "limit \(limit.fixed(1)) ms" + (isWorse ? ": REGRESSION" : "")
        }
    }

    let lines: [Line]
    let title: String
    private let tolerance: Tolerance
    /// Differences between the runs that could hide a regression or report a false one.
    private(set) var warnings: [String] = []

    fileprivate static let noRecovery = BenchError.invalidOption(
        "cannot compare with the baseline: one of the runs has no trial that recovered")
    private static let noCommonFault = BenchError.invalidOption(
        "the baseline has none of the faults of this run with the same target")

    /// Rejects a baseline that was measured under other conditions, before any trial runs.
    static func checkConditions(of series: [FailoverOptions], against baselines: [FailoverBaseline]) throws(BenchError)
    {
        let pairs = series.compactMap { options in baselines.first { $0.measures(options) }.map { ($0, options) } }
        guard !pairs.isEmpty else { throw noCommonFault }
        for (baseline, options) in pairs { _ = try baseline.percentiles(comparableWith: options) }
    }

    /// Compares each fault of the cluster under test with the same fault in the baseline, if the baseline has it.
    ///
    /// - Throws: `invalidOption` if the runs have no fault in common or are not comparable.
    package static func all(
        of report: FailoverSuiteReport, with baselines: [FailoverBaseline]?, tolerance: Tolerance
    ) throws(BenchError) -> [FailoverComparison] {
        guard let baselines else { return [] }
        var comparisons: [FailoverComparison] = []
        for run in report.runs {
            guard let baseline = baselines.first(where: { $0.measures(run.options) }) else { continue }
            comparisons.append(try FailoverComparison(run, with: baseline, tolerance: tolerance))
        }
        guard !comparisons.isEmpty else { throw noCommonFault }
        return comparisons
    }

    /// - Throws: `invalidOption` if the conditions of the runs differ, or if either has no trial that recovered.
    package init(
        _ report: FailoverReport, with baseline: FailoverBaseline, tolerance: Tolerance
    ) throws(BenchError) {
        self.tolerance = tolerance
        let options = report.options
        title = options.title
        let before = try baseline.percentiles(comparableWith: options)
        guard let now = report.unavailability else { throw Self.noRecovery }
        var lines = Self.lines("failover time", before, now, tolerance)
        if options.idleQueues > 0, let before = baseline.summary.all_led_ms, let now = report.allLed {
            lines += Self.lines("all elections", before, now, tolerance)
        }
        self.lines = lines
        if baseline.interrupted == true { warnings.append("Warning: the baseline's run was interrupted.") }
        if let before = baseline.server_build, let now = report.server.build, before != now {
            warnings.append("Warning: the baseline measured a \(before) build, and this run a \(now) build.")
        }
        if let before = baseline.network, let now = options.network, (before.method == "relay") != now.isRelayed {
            warnings.append("Warning: only \(now.isRelayed ? "this run" : "the baseline") went through the relay.")
        }
    }

    private static func lines(
        _ name: String, _ before: FailoverBaseline.Percentiles, _ now: DurationSample, _ tolerance: Tolerance
    ) -> [Line] {
        func limit(_ value: Double, _ times: Double) -> Double {
            value * (1 + tolerance.percent * times / 100) + tolerance.floor * times * times
        }
        // Below 100 trials, the 99th percentile is the worst trial.
        let tail = (before.n >= 100) != now.supports(99) ? "tail" : now.supports(99) ? "p99" : "worst"
        return [
            Line(
                name: name + ", median", before: before.p50, now: now.median.inMilliseconds, limit: limit(before.p50, 1)
            ),
            Line(
                name: "\(name), \(tail)", before: before.p99, now: now.percentile(99).inMilliseconds,
                limit: limit(before.p99, 2)),
        ]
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
            "Fault \(title) compared with the baseline (tolerance for the median: "
            + "\(tolerance.percent.fixed(0)) % + \(tolerance.floor.fixed(0)) ms):"
        return ([head] + lines.map { "  " + $0.text } + warnings).joined(separator: "\n")
    }
}
