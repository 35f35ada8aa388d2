package import Bench
import ManagementFormat
import Primitives

/// A fault that was requested but not measured.
package struct SkippedFault: Sendable {
    let fault: FaultKind
    let isCompared: Bool
    let reason: String

    package init(_ fault: FaultKind, isCompared: Bool = false, reason: String) {
        self.fault = fault
        self.isCompared = isCompared
        self.reason = reason
    }

    var text: String { "Skipped \(fault.trialName)\(isCompared ? " on the compared cluster" : ""): \(reason)." }
}

/// The results of every fault on every cluster of a run.
package struct FailoverSuiteReport: Sendable {
    /// One report for each fault and cluster, in the order in which they were measured.
    package var runs: [FailoverReport]
    package var skipped: [SkippedFault] = []
    package var failure: BenchError?
    /// Whether only one fault on one cluster was requested. The JSON document then has no `runs` array.
    package var isSingle = false
    /// The limit for a stream's median unavailability as a multiple of the queue's, on the cluster under test.
    package var maximumRatio: Double?
    /// One comparison for each series that is also in the `--baseline` file.
    package var comparisons: [FailoverComparison] = []
    package var isInterrupted = false

    package init(runs: [FailoverReport]) { self.runs = runs }

    /// Whether every trial passed, the run did not end early, and it is no slower than its limits allow.
    package var isOk: Bool {
        failure == nil && !isInterrupted && runs.allSatisfy(\.isClean) && slowStreams.isEmpty
            && comparisons.allSatisfy(\.isWithinTolerance)
    }

    /// `failover time` or `client wait`.
    var figureName: String { runs[0].options.figureName }

    /// Returns a stream's median unavailability divided by the queue's, for the same fault on the same cluster.
    func ratioToQueue(_ run: FailoverReport) -> Double? {
        let queue = runs.first {
            $0.options.target == .queue && $0.options.fault == run.options.fault
                && $0.options.isCompared == run.options.isCompared
        }
        guard run.options.target != .queue, let streamMedian = run.unavailability?.median,
            let queueMedian = queue?.unavailability?.median, queueMedian > .zero
        else { return nil }
        return streamMedian.inMilliseconds / queueMedian.inMilliseconds
    }

    /// A clause for each series that exceeds `maximumRatio`.
    private var slowStreams: [String] {
        runs.compactMap { run in
            guard !run.options.isCompared, let maximumRatio, let ratio = ratioToQueue(run), ratio > maximumRatio else {
                return nil
            }
            return "the median of \(run.options.title) was \(ratio.fixed(2)) times the queue's, "
                + "and the limit is \(maximumRatio.fixed(2))"
        }
    }

    func remarks(on run: FailoverReport) -> [String] {
        (ratioToQueue(run).map { ["The median is \($0.fixed(2)) times the queue's."] } ?? []) + run.remarks
    }

    /// The runs of each cluster, the one under test first.
    var clusters: [[FailoverReport]] {
        [runs.filter { !$0.options.isCompared }, runs.filter(\.options.isCompared)].filter { !$0.isEmpty }
    }

    /// The name of a run's broker. It gets a suffix if both clusters run the same product.
    func broker(_ run: FailoverReport) -> String {
        let isAmbiguous = runs.contains { !$0.options.isCompared && $0.server.name == run.server.name }
        return run.server.name + (run.options.isCompared && isAmbiguous ? " (compared)" : "")
    }

    /// The report for text and charts. A comparison uses the longest outage, which both brokers can be measured by.
    package var forPresentation: FailoverSuiteReport {
        var report = self
        for (index, run) in runs.enumerated() where run.options.isInComparison {
            report.runs[index].trials = run.trials.map(\.withoutTakeover)
        }
        return report
    }

    package var result: String {
        var failures = runs.filter { !$0.violations.isEmpty }.map {
            "the \($0.options.title) trials on \(broker($0)) ended with \($0.violations.listed())"
        }
        failures += slowStreams + comparisons.compactMap(\.regression)
        guard failures.isEmpty else { return "FAILED: " + failures.joined(separator: "; ") + "." }
        if let failure { return "INCOMPLETE: the run ended early (\(failure))." }
        let faults = Set(runs.map(\.options.fault))
        let cause = faults.count == 1 ? runs[0].options.fault.texts.clause : "its leader failed"
        let median = runs.contains { $0.trials.count > 1 } ? "a median of " : ""
        let outages = FailoverTarget.allCases.compactMap { target -> String? in
            let times = clusters.map { $0.filter { $0.options.target == target } }.filter { !$0.isEmpty }
                .map { "\(range(of: $0, includesFaultNames: faults.count > 1)) on \(broker($0[0]))" }
            guard !times.isEmpty else { return nil }
            let subject =
                runs[0].options.clients == .leader
                ? "the clients of \(target.phrase) on that node waited" : "\(target.phrase) failed over in"
            return "\(subject) \(median)\(times.joined(separator: " against "))"
        }
        let disturbedCount = runs.reduce(0) { $0 + $1.disturbedTrials }
        let caveat = disturbedCount > 0 ? ", but another command disturbed \(disturbedCount.withCommas) of them" : ""
        return """
            \(isInterrupted ? "INTERRUPTED: when" : "When") \(cause), \(outages.joined(separator: ", ")), and no \
            confirmed message was lost in \(trialCount.counted("trial"))\(caveat).
            """
    }

    var trialCount: Int { runs.reduce(0) { $0 + $1.trials.count } }

    /// The headline metrics of the cluster under test. A compared cluster's values appear in their notes.
    var keyMetrics: [KeyMetric] {
        let (tested, other) = (clusters[0], clusters.dropFirst().first)
        func times(_ runs: [FailoverReport]) -> String {
            let medians = Set(runs.compactMap(\.unavailability?.median))
            guard let low = medians.min(), let high = medians.max() else { return "no recovery" }
            return low == high ? low.phrase : "\(low.phrase) – \(high.phrase)"
        }
        func wait(_ runs: [FailoverReport]) -> String { ClientWaits.longest(of: runs.map(\.waits)).forMessage.phrase }
        func lost(_ runs: [FailoverReport]) -> UInt64 { runs.reduce(0) { $0 + $1.integrity.lost } }
        func note(_ plain: String, _ format: ([FailoverReport]) -> String) -> String {
            other.map { "\(format($0)) on \(broker($0[0]))" } ?? plain
        }
        let basis =
            tested.count > 1
            ? "the median of each fault" : trialCount > 1 ? "median of \(trialCount.withCommas) trials" : "one trial"
        let baseline =
            tested.count == 1 ? comparisons.first.map { "; baseline \($0.lines[0].before.fixed(1)) ms" } : nil
        let placement = tested[0].options.clients == .leader ? "the failed node" : "a surviving node"
        let (confirmed, atRisk) = tested.reduce((UInt64(0), UInt64(0))) {
            ($0.0 + $1.integrity.confirmed, $0.1 + $1.atRisk)
        }
        let counts = "\(confirmed.withCommas) confirmed; \(atRisk.withCommas) at risk"
        let isBad =
            !slowStreams.isEmpty || !comparisons.allSatisfy(\.isWithinTolerance)
            || tested.contains { $0.unavailability == nil }
        let isUnchecked = lost(tested) == 0 && tested.contains { $0.integrity.unchecked > 0 }
        return [
            KeyMetric(figureName.withCapital, times(tested), note: note(basis + (baseline ?? ""), times), isBad: isBad),
            .longestWait(wait(tested), note: note("on \(placement)", wait)),
            .messagesLost(isUnchecked ? nil : lost(tested), note: note(counts) { lost($0).withCommas }),
        ]
    }

    private func range(of runs: [FailoverReport], includesFaultNames: Bool) -> String {
        let medians = runs.compactMap { run in run.unavailability.map { (time: $0.median, fault: run.options.fault) } }
            .sorted { $0.time < $1.time }
        let extremes = medians.count > 1 ? [medians[0], medians[medians.count - 1]] : medians
        return extremes.map { $0.time.phrase + (includesFaultNames ? " (\($0.fault.trialName))" : "") }.joined(
            separator: " to ")
    }

    /// A warning if other work kept every processor busy before a trial.
    var overloadWarning: String? { MachineLoad.warning(runs.flatMap(\.trials).map(\.load), noun: "trial") }

    /// A sentence about the build type of the cluster under test.
    var buildRemark: String? { runs.first { !$0.options.isCompared }?.server.buildRemark }

    /// A sentence about the failure timeout of the cluster under test, if its nodes report it.
    var timeoutRemark: String? {
        let values = runs.flatMap(\.failureTimeouts)
        guard let low = values.min(), let high = values.max() else { return nil }
        let value =
            low == high
            ? "\(low.withCommas) ms" : "\(low.withCommas) to \(high.withCommas) ms, depending on the node"
        return "cluster.failure_timeout is \(value). It determines how soon a pause or a partition is detected."
    }

    /// A header and one row for each run. The first two columns are text.
    var summaryRows: [[String]] {
        let percents = [90, 99].filter { percent in runs.contains { $0.unavailability?.supports(percent) ?? false } }
        let hasStages = runs.contains { $0.medianStages != nil }
        var header = ["fault", "broker", "trials", "median"] + percents.map { "p\($0)" } + ["worst"]
        if hasStages { header += ["detection", "election", "recovery"] }
        var rows = [header]
        for run in runs {
            let spread = run.unavailability
            var times: [Interval?] = [spread?.median]
            for percent in percents {
                times.append(spread?.supports(percent) == true ? spread?.percentile(percent) : nil)
            }
            times.append(spread?.maximum)
            if hasStages {
                times += [run.medianStages?.detection, run.medianStages?.election, run.medianStages?.recovery]
            }
            let cells: [String] = times.map { $0?.inMilliseconds.fixed(1) ?? "–" }
            rows.append([run.options.title, broker(run), run.trials.count.withCommas] + cells)
        }
        return rows
    }

    /// A header and two rows for each run: the waits after the fault, and those before it. Three columns are text.
    var waitRows: [[String]] {
        func cells(_ waits: ClientWaits) -> [String] {
            ClientWaits.Kind.allCases.map { waits[$0]?.inMilliseconds.fixed(1) ?? "–" }
        }
        let rows = runs.flatMap { run in
            [
                [run.options.title, broker(run), "after"] + cells(run.waits),
                ["", "", "before"] + cells(run.waitsBefore),
            ]
        }
        return [["fault", "broker", ""] + ClientWaits.Kind.allCases.map(\.rawValue)] + rows
    }

    package var json: String {
        guard case .object(var members) = isSingle ? runs[0].document : document else { return "{}" }
        let extras: [String: JSON] = [
            "command": "failover", "ok": .bool(isOk), "interrupted": .bool(isInterrupted), "verdict": .string(result),
            "baseline": .array(comparisons.flatMap(\.json)),
        ]
        members.merge(extras) { $1 }
        // In the file of a single series, scripts read this member.
        if case .object(let summary)? = members["summary"] {
            members["summary"] = .object(summary.merging(["ok": .bool(isOk)]) { $1 })
        }
        return JSON.object(members).description
    }

    private var document: JSON {
        let skippedFaults: [JSON] = skipped.map {
            ["fault": .string($0.fault.trialName), "compared": .bool($0.isCompared), "reason": .string($0.reason)]
        }
        let ratios: [JSON] = runs.compactMap { run in
            guard let ratio = ratioToQueue(run) else { return nil }
            return [
                "fault": .string(run.options.fault.trialName), "target": .string(run.options.target.rawValue),
                "compared": .bool(run.options.isCompared), "ratio": .rounded(ratio),
            ]
        }
        return [
            "runs": .array(runs.map(\.document)), "skipped": .array(skippedFaults),
            "ratios_to_queue": .array(ratios),
        ]
    }
}
