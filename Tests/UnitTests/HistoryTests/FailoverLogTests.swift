import History
import Primitives
import Testing

@Suite struct FailoverLogTests {
    private static let now = 1_800_000_000

    private func failover(of node: UInt16 = 1, after: Int = 0, election: Int = 2_000, queue: String = "q") -> Failover {
        Failover(
            of: NodeID(node), reason: "silence", began: FailoverLogTests.now * 1_000_000 + after,
            .init(detection: 300_000, election: election, recovery: 1_000), queue: queue, vhost: "/")
    }

    @Test func theRecordsOfSeveralNodesBecomeOneIncident() throws {
        let metadata = Failover(
            ofMetadata: NodeID(1), reason: "silence", began: failover().began,
            .init(detection: 300_000, election: 90_000, recovery: 0))
        var log = FailoverLog(observed: [metadata, failover(after: 10)])
        let other = FailoverLog(observed: [failover(after: 900, election: 9_000, queue: "slow")])
        log.merge(other)
        log.merge(other)
        let incident = try #require(log.incidents.first)
        #expect(log.incidents.count == 1)
        #expect((incident.queues, incident.queue, incident.stages.total) == (2, "slow", 310_000))
        #expect((incident.fastest, incident.metadata) == (303_000, 390_000))
    }

    @Test func otherNodesAndLaterFailuresAreSeparateIncidents() {
        let log = FailoverLog(observed: [failover(), failover(of: 2, after: 5), failover(after: 3_000_000)])
        #expect(log.incidents.map(\.node.rawValue) == [1, 2, 1])
    }

    @Test func theLogKeepsTheNewestRecordsForADay() {
        var history = ClusterHistory(limit: 1 << 20)
        let all = (0..<FailoverLog.capacity + 5).map { failover(after: $0 * 2_000_000) }
        history.record(FailoverLog(observed: Array(all[10...])))
        history.record(FailoverLog(observed: Array(all[..<10])))
        #expect(history.failovers.incidents == Array(all[5...]))
        history.close(at: FailoverLogTests.now + ClusterHistory.span + 100)
        #expect(history.failovers.incidents == Array(all[50...]))
    }

    @Test func logRoundTripsAndMalformedInputIsRefused() throws {
        let log = FailoverLog(observed: [failover(), failover(of: 2)])
        #expect(try FailoverLog(decoding: Bytes(log.encoded)) == log)
        let huge = FailoverLog(observed: [failover(election: 1 << 60)]).encoded
        for bytes in [Array(log.encoded.dropLast()), [2] + log.encoded.dropFirst(), [], huge] {
            #expect(throws: DecodingFailure.self) { try FailoverLog(decoding: Bytes(bytes)) }
        }
    }
}
