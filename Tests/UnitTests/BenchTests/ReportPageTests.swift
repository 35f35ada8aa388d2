import AMQPClient
import Bench
import FaultProbes
import LocalCluster
import ManagementFormat
import Primitives
import Testing

@Suite struct ReportPageTests {
    /// The combining mark joins the `<` into one Character, which an escaper must still notice.
    private static let hostile = "<script>\"x\" & <\u{338}img src=y>"
    private let addresses = (0..<3).map { ClientSettings(host: "127.0.0.1", port: 5672 + $0) }
    private let environment = RunEnvironment(date: "2026-01-02 03:04 UTC", version: "0.2.0", arguments: [hostile])

    /// A run whose trials were unavailable for 1, 2, 3, … milliseconds.
    private func run(
        _ fault: FaultKind = .kill, trials: Int, server: String = "Warren 0.2.0", isCompared: Bool = false
    ) -> FailoverReport {
        var options = FailoverOptions(addresses: addresses, leaderCommand: ["leader"], restartCommand: ["node"])
        (options.fault, options.trials, options.isCompared) = (fault, trials, isCompared)
        var run = FailoverReport(options: options)
        run.trials = (1...trials).map { number in
            var trial = FailoverTrialReport(number: number, queue: "q")
            trial.server = ServerIdentity(name: server)
            trial.unavailability = .milliseconds(UInt64(number))
            trial.curves.aroundOutage = (0..<300).map { (Double($0), 1) }
            trial.stages = isCompared ? nil : FailoverStages()
            trial.stages?.noticed = .microseconds(300)
            trial.stages?.elected = .microseconds(600)
            return trial
        }
        return run
    }

    private func expectEscaped(_ page: String, sourceLocation: SourceLocation = #_sourceLocation) {
        let bytes = Array(page.utf8)
        #expect(page.contains("&lt;script&gt;&quot;x&quot; &amp;"), sourceLocation: sourceLocation)
        for raw in ["<script", "<\u{338}", "\"x\""] {
            #expect(bytes.firstRange(of: Array(raw.utf8)) == nil, sourceLocation: sourceLocation)
        }
    }

    private func fits(_ text: String) -> Bool { text.split(separator: "\n").allSatisfy { $0.count <= 100 } }

    @Test func failoverReportsEscapeNames() {
        var failed = run(trials: 2, server: Self.hostile, isCompared: true)
        failed.trials[0].problems = [Self.hostile]
        var report = FailoverSuiteReport(runs: [run(trials: 1, server: Self.hostile), failed])
        report.skipped = [SkippedFault(.stallDisk, reason: Self.hostile)]
        expectEscaped(report.html(environment))
        expectEscaped(report.svg)
    }

    @Test func benchAndStormReportsEscapeNames() {
        var options = LoadOptions(addresses: addresses)
        (options.label, options.queueType) = (Self.hostile, Self.hostile)
        var load = LoadReport(options: options)
        load.server = ServerIdentity(name: Self.hostile, build: Self.hostile)
        (load.confirmRate, load.confirmedPerSecond) = (5, [4, 6])
        expectEscaped(load.html(environment))
        let row = ComparisonRow(scenario: LoadScenario(options), reports: [[load], [load]])
        expectEscaped(ComparisonReport(rows: [row]).html(environment))

        var storm = StormReport(options: StormOptions(addresses: addresses, commands: .scripts(".")))
        (storm.server, storm.history.problems) = (load.server, [Self.hostile])
        storm.run.log.add(Announcement(.fault, Self.hostile, at: .now()))
        expectEscaped(storm.html(environment))
    }

    @Test(arguments: [(3, false, false), (9, false, false), (10, true, false), (99, true, false), (100, true, true)])
    func percentilesNeedEnoughSamples(count: Int, hasP90: Bool, hasP99: Bool) {
        let report = FailoverSuiteReport(runs: [run(trials: count)])
        var latencies = Latencies()
        for _ in 0..<count { latencies.record(.milliseconds(1)) }
        var load = LoadReport(options: LoadOptions(addresses: addresses))
        load.confirmLatency = latencies.summary
        for text in [report.text(hasDetails: true), report.html(environment), load.text, load.html(environment)] {
            #expect(text.contains("p90") == hasP90 && text.contains("p99") == hasP99 && !text.contains("p99.9"))
        }
    }

    @Test func thePageOfManyTrialsStaysSmall() {
        let page = FailoverSuiteReport(runs: [run(trials: 1_000)]).html(environment)
        #expect(page.utf8.count < 60_000)
        #expect(page.contains("The first 50 of 1,000 trials"))
    }

    @Test func terminalTextFitsAHundredColumns() {
        let name = String(repeating: "long", count: 40)
        var first = run(.cutNode, trials: 100, server: name)
        first.trials[0].problems = [name + " " + name]
        var report = FailoverSuiteReport(runs: [first, run(trials: 2, server: name, isCompared: true)])
        report.skipped = [SkippedFault(.stallDisk, reason: name)]
        #expect(
            fits(report.text(hasDetails: true)) && fits(first.trials[0].heading)
                && fits(first.trials[0].text(of: 1_000)))
    }

    @Test func theResultNamesBothClustersAndTheExtremeFaults() {
        let runs = [run(.pause, trials: 5), run(trials: 3), run(trials: 7, server: "B 1", isCompared: true)]
        #expect(
            FailoverSuiteReport(runs: runs).result.contains(
                "a median of 2.00 ms (kill) to 3.00 ms (pause) on Warren 0.2.0 against 4.00 ms (kill) on B 1,"))
    }

    /// A failover from `leader` to b that takes 3 ms from `began`.
    private func failover(from leader: String, began: Int) -> (timeline: FailoverTimeline, json: JSON) {
        let votes = (0..<40).map { _ in RaftEvent(.voteRequested, at: began + 1_000, Self.hostile) }
        let lanes: [FailoverTimeline.Lane] = [
            .init(node: leader, recorded: false, events: [RaftEvent(.lastHeartbeat, at: began - 20_000, "beats")]),
            .init(node: "b", recorded: true, events: votes + [RaftEvent(.elected, at: began + 3_000, "wins")]),
            .init(node: "c", recorded: true, events: []),
        ]
        let timeline = FailoverTimeline(
            term: 2, oldLeader: leader, newLeader: "b", reason: "silence", began: began, clockUncertainty: 120,
            stages: [.init("vote", microseconds: 3_000)], lanes: lanes)
        return (timeline, ["began": .count(began), "old_leader": .string(leader)])
    }

    @Test func theMedianTrialShowsTheFailoverThatItsFaultCaused() {
        let failovers = [("a", 10_000), ("c", 50_100), ("a", 50_500), ("a", 90_000)].map(failover)
        var run = run(trials: 3)
        #expect(
            !FailoverSuiteReport(runs: [run]).text(hasDetails: true).contains("Timeline")
                && run.document.description.contains("\"timeline\":null"))
        run.trials[1].timeline = TrialTimeline(among: failovers, leader: "a", fault: 50_000)
        let report = FailoverSuiteReport(runs: [run])
        #expect(report.json.contains("\"timeline\":{\"began\":50500") && fits(report.text(hasDetails: true)))
        #expect(
            report.text(hasDetails: true).contains(
                "clock uncertainty 0.12 ms:\n  a  -19.5 last heartbeat\n  b  … → 1.5 asks for"))
        #expect(report.text(hasDetails: true).contains("3.5 is elected\n  c  no events"))
        let page = report.html(environment)
        #expect(page.contains(">a, old leader, as others saw it<") && page.contains(">3.5 ms: wins<"))
        expectEscaped(page)
    }

    @Test(
        arguments: [
            ([0, 1, 7, 9], 0), ([0, 220, 221, 223], 1), ([-100, 0, 100, 101, 103], 2), ([0, 220, 221, 223, 1_500], 2),
            ([0, 220], 0), ([5], 0),
        ] as [([Double], Int)])
    func axisBreaksCompressLongWaits(times: [Double], breaks: Int) {
        let axis = BrokenAxis(times, from: 0, to: 300)
        let positions = times.map(axis.position)
        #expect(axis.breaks.count == breaks && positions.allSatisfy { $0 > 0 && $0 < 300 })
        #expect(zip(positions, positions.dropFirst()).allSatisfy { $1 - $0 > 25 })
    }

    @Test(arguments: [([1, 30, 2], false), ([28, 1, 30], true), ([], false)] as [([Int], Bool)])
    func reportShowsTheTimeoutAndWarnsOfSustainedLoad(runnable: [Int], warns: Bool) {
        var run = run(trials: 3)
        run.failureTimeouts = [200, 1_000]
        run.trials[0].load = MachineLoad(samples: runnable.map { "9.00 9.00 9.00 \($0)/400 77\n" }, processors: 2)
        let report = FailoverSuiteReport(runs: [run])
        for text in [report.text(hasDetails: true), report.html(environment)] {
            #expect(text.contains("cluster.failure_timeout is 200 to 1,000 ms") && text.contains("overloaded") == warns)
            #expect(text.contains("1 of 3 trials, with up to 27 busy threads on 2 CPUs") == warns)
        }
        #expect(report.json.contains("\"overloaded\":true") == warns && report.isOk)
    }

    @Test func resendsAndRedeliveriesAddUp() {
        var counts = Integrity()
        (counts.sent, counts.confirmed, counts.resent, counts.deliveries) = (8_591, 8_591, 1_030, 9_617)
        (counts.duplicatesFlagged, counts.duplicatesUnflagged, counts.duplicatesUnexplained) = (20, 1_008, 1)
        counts.lost = 2
        let account = MessageAccount(counts)
        for (number, line) in account.lines.enumerated() where line.role == .total {
            let parts = account.lines[(number + 1)...].prefix { $0.role == .part }
            #expect(parts.reduce(0) { $0 + $1.count } == line.count, "\(line.label)")
        }
        #expect(account.text.contains("8,591 = 8,589 delivered at least once + 2 lost"))
        #expect(account.text.contains("Deliveries: 9,617 = 8,589 first deliveries + 20 flagged redeliveries + 1,007"))
    }

    @Test(arguments: [
        (["--password", "secret"], "--password '***'"), (["--password=secret"], "'--password=***'"),
        (["amqp://a:se,c@ret@h:1/,amqp://b:secret@i/"], "'amqp://a:***@h:1/,amqp://b:***@i/'"),
        (["--amqp=a:secret@h"], "'--amqp=a:***@h'"), (["amqp://h:1", "rabbit@h"], "amqp://h:1 rabbit@h"),
    ])
    func reportedCommandLineMasksPasswords(arguments: [String], expected: String) {
        #expect(RunEnvironment(date: "", version: "", arguments: arguments).command == expected)
    }

    @Test func theTimelineOfATrialIsBoundedAndKeepsThePeak() throws {
        func at(_ milliseconds: UInt64) -> Instant { .zero + .milliseconds(milliseconds) }
        var timing = TrialTiming()
        for time in 0..<5_000 as Range<UInt64> {
            if time == 1_000 { timing.fault(at: at(time)) }
            let done = at(time < 1_000 || time >= 3_000 ? time + 1 : 3_000)
            timing.confirm(due: at(time), sentAt: at(time), at: done)
            timing.deliver(sentAt: at(time), at: done)
        }
        let points = timing.timeline(around: try #require(timing.outage(takenOver: nil)))
        #expect(points.count <= 300 && points.contains { $0 == (0, 2_000) })
        #expect(points.first?.x == -600 && points.last?.y == 1)
    }

    @Test func periodWithoutConfirmsIsPlottedAsAGrowingWait() {
        var timeline = ConfirmTimeline(start: .zero)
        for second: UInt64 in [0, 10] { timeline.record(.milliseconds(1), at: .zero + .seconds(second)) }
        #expect(timeline.waits(during: [(0, 10)]).map(\.y).max()?.rounded() == 9_950)
        let ages = Chart.ages(of: [(-2, 1), (-1, 201), (0, 200), (1, 199)])
        #expect(ages.max { $0.y < $1.y }?.x == 200 && ages.allSatisfy { $0.x > 0 || $0.y <= 1 })
    }

    @Test func theTimelineOfALongStormIsBounded() {
        var timeline = ConfirmTimeline(start: .zero)
        for second in 0..<10_000 as Range<UInt64> {
            timeline.record(.milliseconds(second == 7 ? 900 : 1), at: .zero + .seconds(second))
        }
        #expect(timeline.waits(during: []).count <= 512 && timeline.waits(during: []).first?.y == 900)
        #expect(timeline.summary.count == 10_000)
    }
}
