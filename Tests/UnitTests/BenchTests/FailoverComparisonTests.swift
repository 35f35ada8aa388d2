import AMQPClient
import Bench
import FaultProbes
import ManagementFormat
import Primitives
import Testing

@Suite struct FailoverComparisonTests {
    /// A report with one trial per entry of `milliseconds`, which is the trial's failover time.
    private func report(_ milliseconds: [UInt64], queues: Int = 1, allLed: UInt64? = nil) -> FailoverReport {
        var options = FailoverOptions(
            addresses: [ClientSettings(host: "127.0.0.1"), ClientSettings(host: "127.0.0.1", port: 5673)],
            leaderCommand: ["leader"], restartCommand: ["node"])
        options.trials = milliseconds.count
        options.idleQueues = queues - 1
        var report = FailoverReport(options: options)
        for (index, time) in milliseconds.enumerated() {
            var trial = FailoverTrialReport(number: index + 1, queue: "q")
            trial.unavailability = .milliseconds(time)
            trial.stages = FailoverStages()
            trial.stages?.allLed = allLed.map { .milliseconds($0) }
            report.trials.append(trial)
        }
        return report
    }

    private func compare(_ now: FailoverReport, with before: FailoverReport, _ tolerance: Double = 25) throws
        -> FailoverComparison
    {
        try FailoverComparison.all(
            of: [now], with: FailoverBaseline.all(in: SavedValue(before.document)), tolerance: tolerance)[0]
    }

    @Test func equalRunsAreNoRegression() throws {
        let run = report([20, 30, 40])
        let comparison = try compare(run, with: run)
        #expect(comparison.isWithinTolerance)
        #expect(
            comparison.text.hasPrefix("Fault kill compared with the baseline (tolerance for the median: 25 % + 5 ms)"))
        #expect(comparison.text.contains("failover time, median: 30.0 ms before, 30.0 ms now (+0 %), limit 42.5 ms"))
        #expect(!comparison.text.contains("REGRESSION") && !comparison.text.contains("elections"))
    }

    @Test func anotherKindOfBuildGetsAWarning() throws {
        var (demo, quick) = (report([20]), report([10]))
        demo.trials[0].server.build = "demo"
        quick.trials[0].server.build = "quick"
        let comparison = try compare(quick, with: demo)
        #expect(comparison.isWithinTolerance)
        #expect(comparison.text.hasSuffix("the baseline measured a demo build, and this run a quick build."))
        #expect(try !compare(quick, with: quick).text.contains("Warning"))
    }

    @Test func aSlowerMedianIsARegression() throws {
        let before = report([100, 100, 200])
        #expect(try compare(report([130, 130, 200]), with: before).isWithinTolerance)
        let worse = try compare(report([131, 131, 200]), with: before)
        #expect(!worse.isWithinTolerance)
        #expect(worse.text.contains("median: 100.0 ms before, 131.0 ms now (+31 %), limit 130.0 ms: REGRESSION"))
        #expect(worse.text.contains("worst: 200.0 ms before, 200.0 ms now (+0 %), limit 320.0 ms"))
        #expect(try compare(report([131, 131, 200]), with: before, 30).isWithinTolerance)
        // A faster run is never a regression.
        #expect(try compare(report([1, 1, 1]), with: before).isWithinTolerance)
    }

    @Test func aSlowerTailIsARegression() throws {
        let before = report([100, 100, 200])
        #expect(try compare(report([100, 100, 320]), with: before).isWithinTolerance)
        #expect(try !compare(report([100, 100, 321]), with: before).isWithinTolerance)
    }

    @Test func timeUntilAllQueuesHaveLeadersIsCompared() throws {
        let before = report([20], queues: 1_000, allLed: 200)
        #expect(try compare(report([20], queues: 1_000, allLed: 250), with: before).isWithinTolerance)
        #expect(try !compare(report([20], queues: 1_000, allLed: 500), with: before).isWithinTolerance)
    }

    @Test func aBaselineOfSeveralRunsIsMatchedByFaultAndCluster() throws {
        func run(_ fault: FaultKind, _ milliseconds: UInt64, isCompared: Bool = false) -> FailoverReport {
            let measuredReport = report([milliseconds])
            var options = measuredReport.options
            (options.fault, options.isCompared) = (fault, isCompared)
            var run = FailoverReport(options: options)
            run.trials = measuredReport.trials
            return run
        }
        let before = FailoverSuiteReport(runs: [run(.kill, 900, isCompared: true), run(.kill, 20), run(.pause, 300)])
        let baselines = FailoverBaseline.all(in: SavedValue(try JSONText.value(inBytes: Array(before.json.utf8))))
        func verdicts(_ runs: FailoverReport...) throws -> [Bool] {
            try FailoverComparison.all(of: runs, with: baselines, tolerance: 25).map(\.isWithinTolerance)
        }
        #expect(try verdicts(run(.pause, 300), run(.stop, 5), run(.kill, 300)) == [true, false])
        #expect(throws: BenchError.self) { try verdicts(run(.stop, 5)) }
    }

    @Test func differentRunsAreNotCompared() throws {
        let before = report([20])
        #expect(throws: BenchError.self) { try compare(report([20], queues: 2), with: before) }
        #expect(throws: BenchError.self) { try compare(before, with: report([])) }
        #expect(throws: BenchError.self) { try compare(report([]), with: before) }
        let incomplete = SavedValue(["fault": "kill"])
        _ = FailoverBaseline.all(in: incomplete)
        #expect(incomplete.defect == "'summary' is missing")
    }
}
