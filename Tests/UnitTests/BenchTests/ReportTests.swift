import AMQPClient
import Bench
import FaultProbes
import Foundation
import ManagementFormat
import Primitives
import Testing

@Suite struct ReportTests {
    private var options: FailoverOptions {
        var options = FailoverOptions(
            addresses: [ClientSettings(host: "127.0.0.1"), ClientSettings(host: "127.0.0.1", port: 5673)],
            leaderCommand: ["leader"], restartCommand: ["node"])
        options.trials = 2
        return options
    }

    private func trial(_ number: Int, unavailable: UInt64?, dropping: Bool = false) -> FailoverTrialReport {
        func at(_ milliseconds: UInt64) -> Instant { .zero + .milliseconds(milliseconds) }
        var timing = TrialTiming()
        timing.confirm(due: at(0), sentAt: at(0), at: at(1))
        timing.enter(.before)
        timing.fault(at: at(10))
        if let unavailable {
            timing.confirm(due: at(11), sentAt: at(11), at: at(10 + unavailable))
            timing.deliver(sentAt: at(11), at: at(10 + unavailable))
        }
        var report = FailoverTrialReport(number: number, queue: "q")
        report.server = ServerIdentity(name: "Warren 0.2.0")
        report.record(timing)
        (report.integrity.sent, report.integrity.confirmed, report.integrity.lost) = (2, 2, dropping ? 1 : 0)
        return report
    }

    private func report(_ trials: [FailoverTrialReport]) -> FailoverSuiteReport {
        var run = FailoverReport(options: options)
        run.trials = trials
        var report = FailoverSuiteReport(runs: [run])
        report.isSingle = true
        return report
    }

    private func words(_ text: String) -> String { text.split(separator: " ").joined(separator: " ") }

    @Test func summaryBeginsWithMetricsAndEndsWithTheVerdict() {
        let clean = report([trial(1, unavailable: 40), trial(2, unavailable: 60)])
        #expect(clean.isOk)
        #expect(
            clean.result == """
                When its leader was killed, the queue failed over in a median of 50.0 ms on Warren 0.2.0, and no \
                confirmed message was lost in 2 trials.
                """)
        let metrics = clean.text(hasDetails: false).split(separator: "\n").prefix(3).map { words(String($0)) }
        #expect(
            metrics[0] == "Failover time 50.0 ms median of 2 trials"
                && metrics[1].hasPrefix("Longest client wait 59.0 ms"))
        #expect(clean.verdictText.hasPrefix(TerminalText.wrap(clean.result)))
        #expect(clean.verdictText.hasSuffix("lost 0, duplicates 0, reordered 0"))
        #expect(member("server", of: clean.json) == "Warren 0.2.0")
        let unavailability = member("summary", "unavailability_ms", of: clean.json)
        #expect(["n", "min", "p50"].map { unavailability?[$0]?.double } == [2, 40, 50])
        #expect(member("summary", "ok", of: clean.json) == true)
        #expect(clean.svg.hasPrefix("<svg ") && clean.svg.hasSuffix("</svg>\n"))
        #expect(clean.svg.contains("from fastest to slowest") && !clean.svg.contains("Distribution"))
        #expect(report((1...10).map { trial($0, unavailable: 40) }).svg.contains("40–41 ms: 10"))
    }

    @Test func stagesHaveTheSameNamesInAllForms() {
        var trialWithStages = trial(1, unavailable: 40)
        trialWithStages.stages = FailoverStages()
        trialWithStages.stages?.noticed = .milliseconds(3)
        trialWithStages.stages?.elected = .milliseconds(18)
        trialWithStages.stages?.committed = .milliseconds(19)
        let withStages = report([trialWithStages, trialWithStages])
        #expect(words(trialWithStages.heading).contains("failover time detection election recovery"))
        #expect(words(trialWithStages.text(of: 2)) == "1/2 node 0 40.0 ms 3.00 ms 15.0 ms 22.0 ms 2 0 ok")
        #expect(
            words(withStages.text(hasDetails: true)).contains(
                "worst detection election recovery\n kill Warren 0.2.0 2 40.0 40.0 3.0 15.0 22.0")
        )
        let detection = member("summary", "detection_ms", of: withStages.json)
        #expect(["n", "min"].map { detection?[$0]?.double } == [2, 3])
        let stages = member("trials", of: withStages.json)?.array?.first?["stages"]
        #expect(["noticed_ms", "elected_ms", "first_commit_ms"].map { stages?[$0]?.double } == [3, 18, 19])
        #expect(
            withStages.json.contains(#""outage_stages":{"detection_ms":3.0,"election_ms":15.0,"recovery_ms":22.0}"#))
        #expect(withStages.svg.contains("<title>election 15.0 ms</title>"))
        // A broker without an event journal has no stages.
        let silent = report([trial(1, unavailable: 40), trial(2, unavailable: 60)])
        #expect(!silent.text(hasDetails: true).contains("detection") && silent.json.contains(#""detection_ms":null"#))
        #expect(!silent.svg.contains("detection"))
    }

    /// The clients' stage lasts from the new leader's first commit to the end of the outage.
    @Test func clientStageIsTheRestOfTheOutage() {
        func at(_ milliseconds: UInt64) -> Instant { .zero + .milliseconds(milliseconds) }
        var timing = TrialTiming()
        timing.enter(.before)
        timing.fault(at: at(10))
        timing.confirm(due: at(11), sentAt: at(11), at: at(40))
        timing.deliver(sentAt: at(11), at: at(45))
        var report = FailoverTrialReport(number: 1, queue: "q")
        report.stages = FailoverStages()
        report.stages?.committed = .milliseconds(31)
        report.record(timing)
        #expect(report.unavailability == .milliseconds(35) && report.clients == .milliseconds(4))
    }

    @Test func oneLostMessageIsNotClean() {
        let lossy = report([trial(1, unavailable: 40), trial(2, unavailable: 60, dropping: true)])
        #expect(!lossy.isOk)
        #expect(lossy.result == "FAILED: the kill trials on Warren 0.2.0 ended with 1 lost message.")
        #expect(member("summary", "ok", of: lossy.json) == false)
    }

    @Test func missingTrialsAndMissingRecoveryAreNotClean() {
        #expect(!report([trial(1, unavailable: 40)]).isOk)
        let stuck = report([trial(1, unavailable: 40), trial(2, unavailable: nil)])
        #expect(!stuck.isOk)
        #expect(stuck.result.hasSuffix("ended with 1 trial without recovery."))
        #expect(report([trial(1, unavailable: nil)]).svg.contains("FAILED"))
        var broken = trial(2, unavailable: 40)
        broken.problems.append("no recovery within 60 s")
        #expect(!report([trial(1, unavailable: 40), broken]).isOk)
    }

    @Test func spreadComputesExactPercentilesAndBins() throws {
        let spread = try #require(DurationSample((1...20).reversed().map { .milliseconds($0) }))
        #expect(spread.median == .microseconds(10_500))
        #expect(spread.percentile(90) == .milliseconds(18) && spread.percentile(99) == .milliseconds(20))
        #expect(spread.maximum == .milliseconds(20))
        #expect(DurationSample([]) == nil)
        let wide = try #require(DurationSample([.milliseconds(41), .milliseconds(44), .milliseconds(250)]))
        let bins = wide.bins()
        #expect(bins.width == .milliseconds(20) && bins.first == 2)
        #expect(bins.counts.reduce(0, +) == 3 && bins.counts.first == 2 && bins.counts.last == 1)
        #expect(bins.counts.count == 11)
        let long = try #require(DurationSample([.zero, .seconds(3_600)]))
        #expect(long.bins().counts.count <= 20)
    }

    @Test func reportsNameTheServersKindOfBuild() {
        var report = LoadReport(options: LoadOptions(addresses: [ClientSettings(host: "a")]))
        report.server = ServerIdentity(name: "Warren 0.2.0", build: "quick")
        #expect(report.text.contains("Warren 0.2.0 (quick build)"))
        #expect(report.json.contains(#""server":"Warren 0.2.0","server_build":"quick""#))
        let row = ComparisonRow(scenario: LoadScenario(report.options), reports: [[report]])
        #expect(ComparisonReport(rows: [row]).text.contains("Measured Warren 0.2.0 (quick build)."))

        report.server = ServerIdentity(name: "RabbitMQ 4.3.6")
        #expect(report.text.contains("RabbitMQ 4.3.6\n"))
        #expect(report.json.contains(#""server_build":null"#))
    }

    @Test func comparisonsReportMediansAndRatios() {
        let options = LoadOptions(addresses: [ClientSettings(host: "a")])
        func runs(_ server: String, _ rates: Double...) -> [LoadReport] {
            rates.map {
                var report = LoadReport(options: options)
                report.server = ServerIdentity(name: server)
                report.confirmRate = $0
                return report
            }
        }
        func comparison(_ reports: [[LoadReport]]) -> ComparisonReport {
            ComparisonReport(rows: [ComparisonRow(scenario: LoadScenario(options), reports: reports)])
        }
        let two = comparison([runs("A 1", 300, 100, 200), runs("B <2>", 40, 10, 30, 20)])
        #expect(
            two.text.hasPrefix("A 1 confirmed 200 messages per second against 25 for B <2>, and no message was lost."))
        #expect(two.text.contains("Confirmed, messages/s  200 (100–300)  25 (10–40)  × 8.00"))
        #expect(two.text.contains("median of 3 runs"))
        #expect(two.json.contains(#""ratios":{"confirmed_per_s":8.0}"#))
        #expect(two.svg.contains("B &lt;2&gt; 25.0"))
        let one = comparison([runs("A 1", 300)])
        #expect(!one.text.contains("ratio") && one.isClean)
        var lossy = runs("A 1", 1)
        lossy[0].integrity.lost = 1
        #expect(!comparison([lossy]).isClean && comparison([lossy]).text.hasPrefix("FAILED"))
    }

    @Test func valuesAreRoundedAndCountsAreExact() {
        let values: JSON = [.rounded(.nan), .rounded(-0.0004), .rounded(-1.23456), .count(7), .count(UInt64.max)]
        #expect(values.description == "[null,0.0,-1.235,7,18446744073709551615]")
    }

    @Test func latenciesKeepThreeDigits() {
        var latencies = Latencies()
        #expect(latencies.summary.count == 0 && latencies.summary.maximum == .zero)
        for microseconds in 1...1_000 as ClosedRange<UInt64> { latencies.record(.microseconds(microseconds * 100)) }
        let summary = latencies.summary
        #expect(summary.count == 1_000)
        for (found, expected) in [(summary.p50, 50.0), (summary.p90, 90), (summary.p99, 99), (summary.maximum, 100)] {
            #expect(abs(found.inMilliseconds - expected) < expected / 500)
        }
    }
}

/// The value at a path of member names in a JSON report.
func member(_ path: String..., of report: String) -> JSON? {
    path.reduce(try? JSONDecoder().decode(JSON.self, from: Data(report.utf8))) { $0?[$1] }
}
