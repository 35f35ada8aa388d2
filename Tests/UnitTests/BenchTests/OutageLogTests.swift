import AMQPClient
import Bench
import FaultProbes
import LocalCluster
import ManagementFormat
import Primitives
import Testing

@Suite struct OutageLogTests {
    private func at(_ milliseconds: UInt64) -> Instant { .zero + .milliseconds(milliseconds) }

    private func wait(_ from: UInt64, _ to: UInt64, _ kind: OutageLog.Wait.Kind = .confirm) -> OutageLog.Wait {
        OutageLog.Wait(kind, from: at(from), to: at(to))
    }

    /// The length and the cause of each outage.
    private func outages(_ events: [(Announcement.Kind, String, UInt64)], _ waits: [OutageLog.Wait]) -> [String] {
        var log = OutageLog()
        for (kind, text, time) in events { log.add(Announcement(kind, text, at: at(time))) }
        for wait in waits { log.record(wait) }
        return log.settle(before: .distantFuture).map { "\($0.length.nanoseconds / 1_000_000) \($0.cause ?? "?")" }
    }

    @Test func overlappingConfirmAndDeliveryWaitsAreOneOutage() {
        #expect(outages([], [wait(0, 200), wait(5, 230, .delivery), wait(300, 320)]) == ["225 ?"])
    }

    @Test func slowServiceIsNotOneLongOutage() {
        let waits = (0..<50 as Range<UInt64>).flatMap {
            [wait(40 * $0, 40 * $0 + 40), wait(40 * $0 + 20, 40 * $0 + 60, .delivery)]
        }
        #expect(outages([], waits).isEmpty)
    }

    @Test func aShortWaitCountsOnlyRightAfterAFault() {
        let waits = [wait(500, 512), wait(1_002, 1_014), wait(1_100, 1_112), wait(3_000, 3_012)]
        #expect(outages([(.fault, "kill", 1_000)], waits) == ["12 kill"])
    }

    @Test func outageCauseIsTheLatestActiveFault() {
        let events: [(Announcement.Kind, String, UInt64)] = [
            (.lastingFault, "slow", 0), (.fault, "kill", 10_000), (.end, "slow", 30_000), (.mark, "reboot", 50_000),
        ]
        let waits = [10_001, 20_000, 40_000, 100_000, 200_000].map { wait($0, $0 + 100) }
        #expect(outages(events, waits) == ["100 kill", "100 slow", "100 ?", "100 reboot", "100 ?"])
    }

    @Test func outageIsNotFinalWhileTheOtherClientMayStillWait() {
        var log = OutageLog()
        log.record(wait(0, 200))
        #expect(log.settle(before: at(500), ongoing: [wait(5, 500, .delivery)]).isEmpty)
        log.record(wait(5, 900, .delivery))
        #expect(log.settle(before: at(1_000)).map(\.length) == [.milliseconds(895)])
    }

    @Test func theWaitOfOneLaneIsNoOutage() {
        var (log, ofLane) = (OutageLog(), wait(0, 2_000))
        ofLane.lane = (1, "b:5672")
        for (text, time) in [("pause", 0), ("kill", 1_990 as UInt64)] {
            log.add(Announcement(.fault, text, at: at(time)))
        }
        for wait in [ofLane, wait(0, 200)] { log.record(wait) }
        _ = log.settle(before: .distantFuture)
        #expect(log.outages.map(\.length) == [.milliseconds(200)] && log.clientWaits.map(\.length) == [.seconds(2)])
        #expect(log.clientWaits.first?.cause == "pause")
    }

    /// When each of two nodes began and ceased to lead, in a run of three seconds.
    private func leaderships(
        _ answers: [(node: Int?, asked: UInt64, answered: UInt64)], faults: [UInt64], _ waits: [OutageLog.Wait]
    ) throws -> [[Double]] {
        var addresses = [ClientSettings(), ClientSettings()]
        (addresses[0].host, addresses[1].host) = ("a", "b")
        var run = MeasuredRun(options: MeasureOptions(addresses: addresses), start: .zero)
        for (node, asked, answered) in answers {
            run.noteLeader(node.map { addresses[$0].description }, askedAt: at(asked), answeredAt: at(answered))
        }
        for time in faults { run.log.add(Announcement(.fault, "fault", at: at(time))) }
        for wait in waits { run.log.record(wait) }
        _ = run.log.settle(before: .distantFuture)
        run.end = at(3_000)
        let nodes = try JSONText.value(inBytes: Array(MeasureReport(runs: [run]).json.utf8))["nodes"]?.array ?? []
        return nodes.map { ($0["leader_ms"]?.array ?? []).flatMap { $0.array ?? [] }.compactMap(\.double) }
    }

    @Test func leadershipEndsAtTheLastFaultIfThereWasNoOutage() throws {
        let edges = try leaderships([(0, 0, 1), (1, 500, 501)], faults: [50, 200], [])
        #expect(edges == [[0, 200], [200, 3_000]])
    }

    @Test func anOutageEndsOnlyOneLeadership() throws {
        let edges = try leaderships(
            [(0, 0, 1), (1, 500, 1_700), (0, 2_200, 2_201)], faults: [490, 1_900], [wait(490, 1_600)])
        #expect(edges == [[0, 490, 1_900, 3_000], [1_600, 1_900]])
    }

    @Test func leadershipEndsWithoutASuccessor() throws {
        let edges = try leaderships(
            [(0, 0, 1), (nil, 500, 501), (0, 1_000, 1_001), (nil, 1_500, 1_501)], faults: [200, 1_200],
            [wait(200, 900), wait(1_200, 3_000)])
        #expect(edges == [[0, 200, 900, 1_200], []])
    }

    @Test func reportOfManyOutagesKeepsTheLongestAndStaysSmall() throws {
        let hostile = "<script>"
        var run = MeasuredRun(options: MeasureOptions(addresses: [ClientSettings()]), start: .zero)
        for second in 0..<3 * UInt64(OutageLog.limit) {
            if second % 10 == 7 { run.log.add(Announcement(.mark, hostile, at: at(second * 1_000))) }
            run.log.record(wait(second * 1_000, second * 1_000 + (second == 7 ? 900 : 60)))
            _ = run.log.settle(before: .distantFuture)
        }
        run.end = at(3_000 * UInt64(OutageLog.limit))
        #expect(run.log.count == 3 * OutageLog.limit && run.log.outages.count <= OutageLog.limit)
        let report = MeasureReport(runs: [run])
        #expect(report.result.contains("failover time was 900.0 ms after <script>"))
        let environment = RunEnvironment(date: "", version: "", arguments: [])
        let saved = RunRecord.all(in: SavedValue(try JSONText.value(inBytes: Array(report.json.utf8))), name: hostile)
        for page in [report.html(environment), RunComparison(saved + saved).html(environment)] {
            #expect(page.utf8.count < 1_000_000 && !page.contains(hostile) && page.contains("900.0 ms"))
        }
    }
}
