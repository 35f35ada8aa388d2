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

    @Test func leadershipEndsWithItsFaultOrOutage() throws {
        let addresses = ["a", "b"].map { host in
            var address = ClientSettings()
            address.host = host
            return address
        }
        var run = MeasuredRun(options: MeasureOptions(addresses: addresses), start: .zero)
        let names = addresses.map(\.description)
        // The kill causes no outage, and that of the pause is settled only after the next leader has been seen.
        for (name, time) in [(names[0], 0), (names[1], 500), (names[0], 1_000)] as [(String, UInt64)] {
            run.noteLeader(name, askedAt: at(time), answeredAt: at(time + 1))
        }
        for (text, time) in [("kill", 200), ("pause", 900)] as [(String, UInt64)] {
            run.log.add(Announcement(.fault, text, at: at(time)))
        }
        run.log.record(wait(900, 970))
        _ = run.log.settle(before: .distantFuture)
        run.end = at(2_000)
        let nodes = try JSONText.value(inBytes: Array(MeasureReport(runs: [run]).json.utf8))["nodes"]?.array ?? []
        let edges = nodes.map { node in (node["leader_ms"]?.array ?? []).flatMap { $0.array ?? [] }.compactMap(\.double)
        }
        #expect(edges == [[0, 200, 970, 2_000], [200, 900]])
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
