package import Bench

/// Measures several faults in one run, each on one cluster or on two in turn.
package struct FailoverSuite: Sendable {
    package var faults: [FailoverFault]
    /// Overrides `cluster.trials` for individual faults.
    package var trials: [FailoverFault: Int] = [:]
    package var targets = [FailoverTarget.queue]
    /// The run fails if a stream's median unavailability exceeds the queue's by more than this factor.
    package var maximumRatio: Double?
    /// The cluster under test. Its `fault`, `target` and `hold` are set for each series.
    package var cluster: FailoverOptions
    package var compared: FailoverOptions?
    /// Prepares `cluster` for the fault named by its last argument. Its last line of output is the reason if it fails.
    package var prepareCommand: [String] = []
    /// The minimum duration of each fault in seconds; nil for the fault's default.
    package var hold: Double?
    /// Whether a fault that cannot be injected is skipped instead of failing the run.
    package var skipsUnavailable = false
    package var baselines: [FailoverBaseline]?
    package var tolerance = FailoverComparison.Tolerance()

    package init(faults: [FailoverFault], cluster: FailoverOptions) {
        self.faults = faults
        self.cluster = cluster
    }

    private var series: [FailoverOptions] {
        var series: [FailoverOptions] = []
        for fault in faults {
            for target in targets {
                for var options in [cluster, compared].compactMap(\.self) {
                    if fault == .zone && skipsUnavailable && !options.canLoseZone { continue }
                    if fault == .power && skipsUnavailable && !options.canCutPower { continue }
                    options.isInComparison = compared != nil
                    options.trials = trials[fault] ?? options.trials
                    options.fault = fault
                    options.target = target
                    options.hold = hold ?? (fault == .stall ? 3 : 0)
                    series.append(options)
                }
            }
        }
        return series
    }

    private func isSkippedForLackOfCommand(_ options: FailoverOptions) -> Bool {
        skipsUnavailable && options.fault.takesCommand && options.faultCommand.isEmpty
    }

    /// Checks the options of every series before the first one starts.
    ///
    /// - Throws: `invalidOption`.
    package func validate() throws(BenchError) {
        if let maximumRatio {
            guard maximumRatio > 0, targets.contains(.queue), targets.count > 1 else {
                throw .invalidOption("--max-ratio must be positive, and --target must list the queue and a stream")
            }
        }
        for options in series where !isSkippedForLackOfCommand(options) { try options.validate() }
        if let baselines { try FailoverComparison.checkConditions(of: series, against: baselines) }
    }

    /// Runs all trials. A later error or a cancellation ends the run and is returned in the report, so that the
    /// completed trials are not lost.
    ///
    /// - Throws: `BenchError` or `CancellationError` if nothing was measured.
    package func run(progress: @escaping @Sendable (FailoverProgress) -> Void) async throws -> FailoverSuiteReport {
        var report = FailoverSuiteReport(runs: [])
        report.isSingle = series.count == 1
        report.maximumRatio = maximumRatio
        var isEnded = false
        for options in series {
            do {
                if let reason = isEnded ? "the run ended early" : try await prepare(options, progress) {
                    let skipped = SkippedFault(options.fault, isCompared: options.isCompared, reason: reason)
                    report.skipped.append(skipped)
                    continue
                }
                let run = try await FailoverProbe(options: options, progress: progress).run()
                report.runs.append(run)
                progress(.line(""))
                // With a node down, another fault would cost the majority.
                isEnded = run.leftNodeDown
                if run.isInterrupted { throw CancellationError() }
            } catch  where !report.runs.isEmpty && Task.isCancelled {
                report.isInterrupted = true
                return report
            } catch let error as BenchError where !report.runs.isEmpty {
                report.skipped.append(SkippedFault(options.fault, isCompared: options.isCompared, reason: "\(error)"))
                report.failure = error
                isEnded = true
            }
        }
        guard !report.runs.isEmpty else {
            throw BenchError.faultFailed(report.skipped.map(\.text).joined(separator: " "))
        }
        do {
            report.comparisons = try FailoverComparison.all(of: report, with: baselines, tolerance: tolerance)
        } catch {
            report.failure = report.failure ?? error
        }
        return report
    }

    /// - Returns: the reason for skipping the series, or nil if it can run.
    private func prepare(_ options: FailoverOptions, _ progress: (FailoverProgress) -> Void) async throws -> String? {
        if isSkippedForLackOfCommand(options) { return "it needs \(options.flag("fault-command"))" }
        guard !options.isCompared, !prepareCommand.isEmpty else { return nil }
        progress(.step("\(options.fault.rawValue): preparing the cluster"))
        let commandResult = try await ChildCommand.run(prepareCommand + [options.fault.rawValue], seconds: 600)
        guard commandResult.status == 0 else {
            guard skipsUnavailable else { throw BenchError.faultFailed(commandResult.lastLine) }
            return commandResult.lastLine
        }
        for line in commandResult.output.split(separator: "\n") { progress(.line(TerminalText.wrap(String(line)))) }
        return nil
    }
}
