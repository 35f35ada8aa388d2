package import Bench

package enum FailoverProgress: Sendable {
    /// What the probe is doing now. The next step replaces it.
    case step(String)
    /// Text to keep: a trial's row, or a warning.
    case line(String)
    /// A trial's row in the demo's shorter table.
    case briefRow(String)
}

/// Measures failover as clients see it: traffic at a fixed rate, a fault on the node that leads the queue, and the time
/// until new messages are confirmed and delivered again. Each fault runs on one cluster, or on two in turn.
package struct FailoverSuite: Sendable {
    package var faults: [FaultKind]
    /// Overrides `cluster.trials` for individual faults.
    package var trials: [FaultKind: Int] = [:]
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
    /// The percentage by which a median may exceed that of the baseline.
    package var tolerance = 25.0

    package init(faults: [FaultKind], cluster: FailoverOptions) {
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
                    options.hold = hold ?? (fault == .stallDisk ? 3 : 0)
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
        if let baselines { try FailoverComparison.pair(series.map(FailoverReport.init), with: baselines) }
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
                let run = try await runTrials(options, progress)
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
            if let baselines {
                report.comparisons = try FailoverComparison.all(of: report.runs, with: baselines, tolerance: tolerance)
            }
        } catch {
            report.failure = report.failure ?? error
        }
        return report
    }

    /// Runs a series. If the task is cancelled, returns the finished trials.
    private func runTrials(_ options: FailoverOptions, _ progress: @escaping @Sendable (FailoverProgress) -> Void)
        async throws -> FailoverReport
    {
        let run = Load.uniqueName("failover-")
        let idleQueues = QueueSet(
            names: (0..<options.idleQueues).map { "\(run)-idle-\($0)" }, addresses: options.addresses)
        var (report, repeats) = (FailoverReport(options: options), 0)
        do {
            progress(.step("\(options.fault.trialName): declaring queues"))
            try await idleQueues.declare()
            report.failureTimeouts = await options.observer?.failureTimeouts() ?? []
            // With a node down, another fault would cost the majority.
            while report.trials.count < options.trials && !report.leftNodeDown {
                if !report.trials.isEmpty { try await pause(seconds: 0.5) }
                _ = options.disturbances()
                let number = report.trials.count + 1
                let trial = FailoverTrial(number: number, run: run, options: options, progress: progress)
                var result: FailoverTrialReport
                do { result = try await trial.run() } catch BenchError.leaderMoved(let why) where repeats < 4 {
                    progress(.line(TerminalText.wrap("Repeating trial \(number): \(why)")))
                    repeats += 1
                    continue
                }
                (result.disturbances, report.leftNodeDown, repeats) = (options.disturbances(), trial.downNode != nil, 0)
                report.trials.append(result)
                if number == 1 { progress(.line(result.heading)) }
                progress(.line((options.isInComparison ? result.withoutTakeover : result).text(of: options.trials)))
                progress(.briefRow(result.briefRow(of: options.trials)))
            }
        } catch {
            await idleQueues.delete()
            guard Task.isCancelled, !report.trials.isEmpty else { throw error }
            report.isInterrupted = true
            return report
        }
        await idleQueues.delete()
        return report
    }

    /// - Returns: the reason for skipping the series, or nil if it can run.
    private func prepare(_ options: FailoverOptions, _ progress: (FailoverProgress) -> Void) async throws -> String? {
        if isSkippedForLackOfCommand(options) { return "it needs \(options.flag("fault-command"))" }
        guard !options.isCompared, !prepareCommand.isEmpty else { return nil }
        progress(.step("\(options.fault.trialName): preparing the cluster"))
        let commandResult = try await ChildCommand.run(prepareCommand + [options.fault.trialName], seconds: 600)
        guard commandResult.status == 0 else {
            guard skipsUnavailable else { throw BenchError.faultFailed(commandResult.lastLine) }
            return commandResult.lastLine
        }
        for line in commandResult.output.split(separator: "\n") { progress(.line(TerminalText.wrap(String(line)))) }
        return nil
    }
}
