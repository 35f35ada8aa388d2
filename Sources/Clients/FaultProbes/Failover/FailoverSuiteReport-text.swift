import Bench
import ManagementFormat
import Primitives

extension FailoverSuiteReport {
    /// The short summary that the demo prints at its end.
    package var brief: String {
        let network = runs[0].options.network?.remark(hasCuts: false).map { " " + $0 } ?? ""
        let verdict =
            "The clients used the other nodes, and no confirmed message was lost in \(trialCount.counted("trial"))."
        let remarks = [verdict + network, buildRemark, overloadWarning].compactMap(\.self).map { TerminalText.wrap($0) }
        return ([""] + remarks).joined(separator: "\n")
    }

    /// The summary for a terminal. The caller prints `verdictText` after it.
    ///
    /// - Parameter hasDetails: adds the content of the HTML page's collapsed sections.
    package func text(hasDetails: Bool) -> String {
        var lines = [keyMetrics.text]
        if runs.count > 1 || hasDetails || trialCount >= 10 {
            let hasStages = runs.contains { $0.medianStages != nil }
            lines += [
                "", "\(figureName.withCapital) in ms" + (hasStages ? "; the three stages add up to the median:" : ":"),
            ]
            lines.append(TerminalText.table(summaryRows, labels: 2))
        }
        for run in runs where runs.count == 1 || hasDetails {
            guard let (trial, name) = run.medianTrial, let timeline = trial.timeline else { continue }
            let heading = "Timeline of \(name) (\(run.options.title)) in ms after the fault; \(timeline.uncertainty):"
            lines += ["", TerminalText.wrap(heading), timeline.text]
        }
        if hasDetails { lines += details }
        var remarks = runs.flatMap { run in
            let name = run.options.title + (clusters.count > 1 ? " on \(broker(run))" : "")
            return self.remarks(on: run).map { "\(name): \($0)" }
        }
        remarks += skipped.map(\.text) + [timeoutRemark, buildRemark, overloadWarning].compactMap(\.self)
        lines += [""] + remarks.map { TerminalText.wrap($0) }
        return (lines + comparisons.map { "\n" + $0.text }).joined(separator: "\n")
    }

    private var details: [String] {
        var lines = ["", "Longest client wait in ms, after the fault and before it:"]
        lines += [TerminalText.table(waitRows, labels: 3), TerminalText.wrap(runs[0].options.conditions, indent: 2)]
        if runs.count == 1, let spread = runs[0].unavailability, spread.supports(90) {
            lines += ["", "Trials by \(figureName):", spread.terminalHistogram]
        }
        for cluster in clusters {
            let counts = cluster.reduce(Integrity()) { $0 + $1.integrity }
            lines += ["", TerminalText.wrap("Messages on \(broker(cluster[0])):"), MessageAccount(counts).text]
        }
        return lines
    }

    /// The verdict, and for each cluster the line that scripts search for.
    package var verdictText: String {
        let counts = clusters.map { runs in
            runs.reduce(Integrity()) { $0 + $1.integrity }.verdict
                + (clusters.count > 1 ? " on \(broker(runs[0]))" : "")
        }
        return ([TerminalText.wrap(result)] + counts.map { TerminalText.wrap($0, indent: 2) }).joined(separator: "\n")
    }
}
