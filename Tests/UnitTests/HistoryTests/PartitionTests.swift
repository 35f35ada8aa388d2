import History
import Primitives
import Testing

/// Three nodes exchange timestamped reports. The second node leads a queue.
@Suite struct PartitionTests {
    private static let start = 1_800_000_000
    private let queue = Subject.queue(GroupID(7))
    private var histories = [ClusterHistory](repeating: ClusterHistory(limit: 64 << 20), count: 3)
    private var now = start

    private func report(of index: Int, dropped: UInt64) throws -> DatedReport {
        let node = NodeID(rawValue: UInt16(index + 1))
        let count = UInt64(now / 5 % 7 + index)
        var report = Report([.init(.node(node), Readings()), .init(.cluster, Readings([.published: count]))])
        if index == 1 {
            report.entries.append(.init(queue, Readings([.ready: count, .published: count, .dropped: dropped])))
        }
        return try #require(DatedReport(node: node, end: now, encoded: report.encoded))
    }

    /// - Parameter cut: the nodes that have no connection to the first one.
    private mutating func advance(_ rounds: Int, cut: Set<Int> = [], dropped: UInt64 = 0) throws {
        let links = (0..<9).map { ($0 / 3, $0 % 3) }.filter { min($0, $1) > 0 || !cut.contains(max($0, $1)) }
        for _ in 0..<rounds {
            now += ClusterHistory.interval
            for (from, to) in links { try histories[to].record(report(of: from, dropped: dropped)) }
            for (from, to) in links {
                let gaps = histories[to].gaps(through: now)
                let missedReports = histories[from].reports.reports(filling: gaps, byteLimit: 4_000)
                for report in missedReports + missedReports { try histories[to].record(report) }
            }
            for index in histories.indices { histories[index].close(at: now) }
        }
    }

    private func times(step: Int = 5) -> [Int] { Array(stride(from: Self.start, through: now, by: step)) }

    private func expectAgreement(step: Int = 5) {
        let times = times(step: step)
        for subject in [queue, .cluster] {
            for measure in [Measure.published, .ready] {
                let values = histories.map { $0[subject].points.values(of: measure, at: times) }
                #expect(values[0] == values[1] && values[1] == values[2] && values[0].last != 0)
            }
        }
        for history in histories { #expect(history.reportedByMajority(times) == times) }
    }

    @Test(arguments: [1, 6, 160]) mutating func allNodesAgreeAfterAPartitionHeals(rounds: Int) throws {
        try advance(2)
        let before = times()
        try advance(rounds, cut: [1, 2])
        #expect(histories[0].reportedByMajority(times()) == before)
        #expect(histories[1].reportedByMajority(times()) == times())
        try advance(1 + rounds / 30)
        expectAgreement(step: rounds > 100 ? 60 : 5)
        #expect(histories[1].reports.reports(filling: histories[0].gaps(through: now), byteLimit: 1).isEmpty)
    }

    @Test mutating func reportsAreRelayedAroundABrokenLink() throws {
        try advance(4, cut: [1])
        expectAgreement()
    }

    @Test mutating func adoptedReportsAreNotCountedAgain() throws {
        try advance(4)
        histories[0] = ClusterHistory(limit: 64 << 20)
        try histories[0].record(report(of: 1, dropped: 0))
        let extract = histories[1].extract(part: 0, of: 1)
        histories[0].adopt(extract)
        histories[0].reach(backTo: Self.start)
        try advance(2)
        expectAgreement()
    }

    @Test mutating func aPartitionThatOutlastsTheLogLeavesAGap() throws {
        histories = histories.map { _ in ClusterHistory(limit: 16_000) }
        try advance(1)
        try advance(20, cut: [1, 2])
        try advance(1)
        #expect(
            histories[0].reportedByMajority([Self.start + 5, Self.start + 10, now - 5]) == [Self.start + 5, now - 5])
    }

    @Test mutating func dropsAreReportedForAMinute() throws {
        try advance(1)
        try advance(2, cut: [1, 2], dropped: 3)
        try advance(1)
        for history in histories {
            #expect(history.droppingQueues == [GroupID(7)] && history.recentDrops(of: GroupID(7)) == 6)
        }
        try advance(11)
        for history in histories { #expect(history.droppingQueues.isEmpty) }
    }

    @Test(arguments: [Int.min, -5, 0, 7, Int.max - 2]) func anInvalidDateIsRefused(end: Int) {
        #expect(DatedReport(node: NodeID(1), end: end, encoded: []) == nil)
    }
}
