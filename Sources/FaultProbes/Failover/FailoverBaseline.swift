package import Bench
import Primitives

/// An earlier run, as its JSON report has it, to compare with.
package struct FailoverBaseline: Decodable, Sendable {
    /// Percentiles of a row, in milliseconds.
    package struct Figures: Decodable, Sendable {
        /// Trials behind them.
        package var n: Int
        /// Half of the trials took at most this.
        package var p50: Double
        /// 99 % of them.
        package var p99: Double
    }

    /// The rows that are compared.
    package struct Summary: Decodable, Sendable {
        /// Of what clients saw; nil when no trial recovered.
        package var unavailability_ms: Figures?
        /// Of the time until all queues were led; nil without observer.
        package var all_led_ms: Figures?
    }

    /// As `--fault` had it.
    package var fault: String
    /// As `--clients` had it.
    package var clients: String
    /// Milliseconds between messages.
    package var interval_ms: Double
    /// Octets of a body.
    package var size: Int
    /// Queues besides the one that was measured.
    package var idle_queues: Int
    /// The rows.
    package var summary: Summary
}

/// Two runs side by side.
package struct FailoverComparison: Sendable {
    /// What may be slower without being a regression: a part of the earlier figure, and a floor for what is so short
    /// that the machine's noise is a large part of it. The 99th percentile, of few trials the worst of them, may move
    /// twice as much, on a floor four times as high.
    package struct Tolerance: Hashable, Sendable {
        /// Percent of the earlier figure.
        package var percent: Double
        /// Milliseconds.
        package var floor: Double

        /// A tolerance for the median.
        package init(percent: Double = 25, floor: Double = 5) {
            self.percent = percent
            self.floor = floor
        }
    }

    /// One figure of both.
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
    private let tolerance: Tolerance

    /// - Throws: `invalidOption` when the runs measured different things, or one of them nothing.
    package init(
        _ report: FailoverReport, with baseline: FailoverBaseline, tolerance: Tolerance
    ) throws(BenchError) {
        self.tolerance = tolerance
        let options = report.options
        let pairs = [
            ("fault", baseline.fault, options.fault.rawValue), ("clients", baseline.clients, options.clients.rawValue),
            ("interval", baseline.interval_ms.fixed(3), options.interval.inMilliseconds.fixed(3)),
            ("size", "\(baseline.size)", "\(options.bodySize)"),
            ("queues", "\(baseline.idle_queues + 1)", "\(options.idleQueues + 1)"),
        ]
        for (name, before, now) in pairs where before != now {
            throw .invalidOption("the baseline cannot be compared: its \(name) was \(before), this run's is \(now)")
        }
        guard let before = baseline.summary.unavailability_ms, let now = report.unavailability else {
            throw .invalidOption("nothing to compare: a run without a trial that recovered")
        }
        var lines = Self.lines("unavailable", before, now, tolerance)
        if options.idleQueues > 0, let before = baseline.summary.all_led_ms, let now = report.allLed {
            lines += Self.lines("all queues led", before, now, tolerance)
        }
        self.lines = lines
    }

    private static func lines(
        _ name: String, _ before: FailoverBaseline.Figures, _ now: Spread, _ tolerance: Tolerance
    ) -> [Line] {
        func limit(_ figure: Double, _ times: Double) -> Double {
            figure * (1 + tolerance.percent * times / 100) + tolerance.floor * times * times
        }
        return [
            Line(name: name + " p50", before: before.p50, now: now.median.inMilliseconds, limit: limit(before.p50, 1)),
            Line(
                name: name + " p99", before: before.p99, now: now.percentile(99).inMilliseconds,
                limit: limit(before.p99, 2)),
        ]
    }

    /// No figure is beyond its limit.
    package var isFine: Bool { !lines.contains(where: \.isWorse) }

    /// The tolerance, and a line for each figure.
    package var text: String {
        let head =
            "compared with the baseline; tolerance p50 \(tolerance.percent.fixed(0)) % + "
            + "\(tolerance.floor.fixed(0)) ms, p99 \((tolerance.percent * 2).fixed(0)) % + "
            + "\((tolerance.floor * 4).fixed(0)) ms"
        return ([head] + lines.map { "  " + $0.text }).joined(separator: "\n")
    }
}
