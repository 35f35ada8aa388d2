package import Bench
import ManagementFormat
import Primitives

extension FailoverSuiteReport {
    /// The maximum numbers of trials that charts and tables show individually.
    private static let laneLimit = 8
    private static let chartLimit = 12
    private static let tableLimit = 50

    /// The report as a self-contained HTML page. Its size does not grow beyond the first 50 trials of each run.
    package func html(_ environment: RunEnvironment) -> String {
        var page = ReportPage(title: "Failover report", result: result, isClean: isOk)
        page.metrics(keyMetrics)
        page.charts([outageChart])
        if let overloadWarning { page.warning(overloadWarning) }
        if let buildRemark, runs[0].server.isSlowBuild { page.paragraph(buildRemark) }
        addBaseline(to: &page)
        addSummary(to: &page)
        let accounts = runs.map { run in
            (run.options.title + (clusters.count > 1 ? "\n" + broker(run) : ""), MessageAccount(run.integrity))
        }
        page.accounts(
            accounts,
            explanation: """
                A message is lost if the broker confirmed it and never delivered it. AMQP allows two kinds of \
                repetition: a redelivery that carries the redelivered flag, and the copy that arises when a \
                publisher resends an unconfirmed message. Any other duplicate fails the run.
                """)
        var previous: FaultKind?
        for run in runs {
            if run.options.fault != previous {
                page.section("Fault: \(run.options.fault.trialName)")
                page.paragraph(run.options.fault.texts.explanation)
                previous = run.options.fault
            }
            if runs.contains(where: { $0.options.target != .queue }) {
                page.subheading("Target \(run.options.target.rawValue) on \(broker(run))")
            } else if clusters.count > 1 {
                page.subheading(broker(run))
            }
            add(run, to: &page)
        }
        return page.html(runInfo: runInfo, environment: environment)
    }

    /// The summary and the distribution of each run as an SVG document.
    package var svg: String {
        var charts = runs.count > 1 ? [summaryChart] : []
        for run in runs {
            charts += distribution(of: run, prefix: "\(run.options.title), \(broker(run)). ", width: Chart.wide)
        }
        return Chart.document(heading: [result, buildRemark].compactMap(\.self).joined(separator: " "), charts)
    }

    private var runInfo: [(name: String, value: String)] {
        var runInfo: [(name: String, value: String)] = []
        for run in clusters.map({ $0[0] }) {
            let nodes = run.options.addresses.map { "\($0)" }.joined(separator: ", ")
            runInfo.append((run.options.isCompared ? "Compared with" : "Broker", "\(run.server.text) at \(nodes)"))
        }
        for target in FailoverTarget.allCases {
            guard let run = runs.first(where: { $0.options.target == target }) else { continue }
            runInfo.append(("Load", run.options.loadDescription))
        }
        return runInfo + [("Conditions", runs[0].options.conditions)]
    }

    // MARK: Summary

    private static func bar(_ label: String, _ time: Interval, _ stages: OutageStages?) -> Chart.Bar {
        let segments = stages?.all.map { Chart.Segment($0.name, $0.colour, $0.length.inMilliseconds) }
        return Chart.Bar(
            label, segments ?? [Chart.Segment("stages not reported", .grey, time.inMilliseconds)], note: time.phrase)
    }

    /// Shows every trial if there are few. Otherwise shows each series' median trial, and its worst if there is room.
    private var outageChart: Chart {
        var lanes: [(name: String, began: Double, length: Double?)] = []
        for run in runs {
            let series = run.options.title + (clusters.count > 1 ? " on " + broker(run) : "")
            var shown = run.trials.map { (trial: $0, name: "trial \($0.number)") }
            if trialCount > Self.laneLimit {
                let worst = run.trials.first { $0.unavailability == nil } ?? run.trialsByOutage.last
                let hasRoom = 2 * runs.count <= Self.laneLimit && run.trials.count > 1 || worst?.unavailability == nil
                shown = [run.medianTrial, hasRoom ? worst.map { ($0, "the worst trial") } : nil].compactMap(\.self)
            }
            for (trial, name) in shown {
                let label =
                    "\(series), node \(trial.leader), \(trial.disturbances.isEmpty ? name : name + ", disturbed")"
                lanes.append((label, trial.outageBegan.inMilliseconds, trial.unavailability?.inMilliseconds))
            }
            guard !run.options.isCompared, let baseline = comparisons.first(where: { $0.title == run.options.title })
            else { continue }
            lanes.append(("\(series), the baseline's median", 0, baseline.lines[0].before))
        }
        return .outages("Service around each fault of the queue's leader", lanes)
    }

    private func addBaseline(to page: inout ReportPage) {
        guard !comparisons.isEmpty else { return }
        page.section("Comparison with the baseline", isOpen: !isOk)
        let rows = comparisons.flatMap { comparison in
            comparison.lines.map {
                [comparison.title, $0.name] + [$0.before, $0.now, $0.limit].map { "\($0.fixed(1)) ms" }
                    + [$0.isWorse ? "REGRESSION" : "ok"]
            }
        }
        page.table([["fault", "figure", "baseline", "this run", "limit", "result"]] + rows, labels: 2)
        page.list(Set(comparisons.flatMap(\.warnings)).sorted())
    }

    private var summaryChart: Chart {
        let bars = runs.compactMap { run in
            let label = run.options.title + (clusters.count > 1 ? ", " + broker(run) : "")
            return run.unavailability.map { Self.bar(label, $0.median, run.medianStages) }
        }
        return .bars("Median \(figureName)", bars, unit: "ms")
    }

    private func addSummary(to page: inout ReportPage) {
        page.section("\(figureName.withCapital) and its stages")
        page.paragraph(
            """
            Each trial publishes to a replicated queue at a fixed rate and injects a fault into the node that leads \
            the queue. The \(figureName) is the longest time in which clients then receive no confirm or no \
            delivery. The table gives times in milliseconds.
            """)
        page.charts([summaryChart])
        page.table(summaryRows, labels: 2)
        if let timeoutRemark { page.paragraph(timeoutRemark) }
        page.list(skipped.map(\.text))
        if runs.contains(where: { $0.medianStages != nil }) { explainStages(on: &page) }
        page.section("Longest client waits")
        page.paragraph(
            """
            These are the longest waits of a client in milliseconds, from the fault until after the node's return, and \
            before the fault as a control. A held message is one that a consumer on the failed node had not \
            acknowledged. Five times a second, clients of the other nodes connect, delete and declare a queue, add a \
            binding, and repeat one that exists (rebind). \(runs[0].options.conditions)
            """)
        page.table(waitRows, labels: 3)
    }

    private func explainStages(on page: inout ReportPage) {
        page.paragraph(
            """
            Detection lasts until a surviving node notices the failure, election until a new leader is chosen, and \
            recovery until clients are served again. The stages shown are those of the median trial, so they add up \
            to the median.
            """)
        guard clusters.count > 1 else { return }
        page.paragraph(
            """
            The stages come from the nodes' event journals. For a cluster without one, the moment of the takeover is \
            unknown. For both brokers, every gap until the node's return therefore counts.
            """)
    }

    // MARK: One run

    private func add(_ run: FailoverReport, to page: inout ReportPage) {
        let ranked = run.trialsByOutage
        let latency = DurationSample(run.trials.filter { $0.latenciesBefore.count > 0 }.map(\.latenciesBefore.p50))
        let latencyRemarks =
            latency.map { ["Before the fault, the median confirm latency was \($0.median.phrase)."] } ?? []
        page.paragraph((latencyRemarks + remarks(on: run)).joined(separator: " "))
        page.list(
            run.trials.filter { !$0.isClean }.map { "Trial \($0.number) ended with \($0.violations.listed())." },
            isWarning: true)
        page.list(
            run.trials.filter { !$0.disturbances.isEmpty }.map {
                "Another command disturbed trial \($0.number): \($0.disturbances.listed())."
            }, isWarning: true)
        var shown = [run.medianTrial].compactMap(\.self)
        if ranked.count > 1 { shown.append((ranked[ranked.count - 1], "the worst trial")) }
        let width = shown.count > 1 ? Chart.narrow : Chart.wide
        page.charts(shown.map { latencyChart(of: $0.trial, $0.name, width: width) })
        if let slowest = run.trials.max(by: { $0.waits.after.forMessage < $1.waits.after.forMessage }),
            !slowest.curves.wholeTrial.isEmpty
        {
            page.charts([wholeTrialChart(of: slowest, isOneOfSeveral: run.trials.count > 1)])
        }
        for (number, (trial, name)) in shown.enumerated() {
            guard let timeline = trial.timeline else { continue }
            let chart = Chart.lanes(
                "What each node did in \(name) (\(timeline.uncertainty))", timeline.lanes, bands: bands(of: trial),
                x: "ms after the fault")
            page.charts([chart], collapsedUnder: number == 0 ? nil : "Timeline of \(name)")
        }
        if ranked.count > 1 { page.charts(distribution(of: run, prefix: "", width: Chart.narrow)) }
        let header = run.trials[0].columns + ["longest client wait"]
        let rows = run.trials.prefix(Self.tableLimit).map {
            $0.cells(of: run.options.trials) + [
                $0.waits.after.forMessage.phrase
            ]
        }
        let isTruncated = run.trials.count > rows.count
        page.table(
            [header] + rows, labels: 0,
            collapsedUnder: isTruncated
                ? "The first \(rows.count) of \(run.trials.count.withCommas) trials" : "Every trial")
    }

    private func bands(of trial: FailoverTrialReport) -> [Chart.Band] {
        var bands: [Chart.Band] = []
        var start = trial.outageBegan.inMilliseconds
        let length = trial.unavailability ?? .zero
        for stage in trial.outageStages?.all ?? [("outage", .red, length)] {
            let end = start + stage.length.inMilliseconds
            let label = "\(stage.name) \(stage.length.phrase)"
            bands.append(Chart.Band(label, stage.colour, from: start, to: end, detail: label))
            start = end
        }
        return bands
    }

    private func latencyChart(of trial: FailoverTrialReport, _ name: String, width: Int) -> Chart {
        .lines(
            "Waits in \(name), with a \(figureName) of \((trial.unavailability ?? .zero).phrase)",
            [Chart.Line("", .ink, Chart.ages(of: trial.curves.aroundOutage))], bands: bands(of: trial),
            marks: [(0, "fault")], x: "ms after the fault", y: "wait for a confirm (ms)", width: width)
    }

    private func wholeTrialChart(of trial: FailoverTrialReport, isOneOfSeveral: Bool) -> Chart {
        let points = Chart.ages(of: trial.curves.wholeTrial).map { (x: $0.x / 1_000, y: $0.y) }
        var marks = [(x: 0.0, label: "fault"), (x: trial.restart.began.inSeconds, label: "return")]
        if let caughtUp = trial.restart.caughtUp { marks.append((caughtUp.inSeconds, "caught up")) }
        return .lines(
            "Waits over the whole of trial \(trial.number)"
                + (isOneOfSeveral ? ", which had the longest wait" : ""),
            [Chart.Line("", .ink, points)], marks: marks, x: "s after the fault", y: "wait for a confirm (ms)")
    }

    private func distribution(of run: FailoverReport, prefix: String, width: Int) -> [Chart] {
        guard let spread = run.unavailability else { return [] }
        let ranked = run.trialsByOutage
        let shown = min(Self.chartLimit, ranked.count)
        let bars = (0..<shown).map { index -> Chart.Bar in
            let trial = ranked[index * (ranked.count - 1) / max(1, shown - 1)]
            return Self.bar("trial \(trial.number)", trial.unavailability ?? .zero, trial.outageStages)
        }
        let caption = shown < ranked.count ? "\(shown) of \(ranked.count.withCommas) trials, evenly" : "Every trial,"
        let trials = Chart.bars(
            prefix + caption + " from fastest to slowest", bars, unit: "ms",
            width: spread.supports(90) ? width : Chart.wide)
        guard spread.supports(90) else { return [trials] }
        let title = prefix + "Distribution of \(ranked.count.counted("trial"))"
        return [spread.chart(title, x: "\(figureName) (ms)", width: width), trials]
    }
}
