import History
import Primitives
import Testing

@Suite struct ClusterHistoryTests {
    private static let startTime = 1_800_000_000
    private let queue = Subject.queue(GroupID(7))
    private var history = ClusterHistory(limit: 64 << 20)
    private var now = startTime

    /// Advances by one interval, in which the nodes report these entries.
    private mutating func advance(_ entries: Report.Entry..., marks: [Mark] = []) { advance(entries, marks: marks) }

    private mutating func advance(_ entries: [Report.Entry], marks: [Mark] = []) {
        now += ClusterHistory.interval
        history.record(Report(entries, marks: marks))
        history.close(at: now)
    }

    private func values(_ measure: Measure, of subject: Subject, ago: Int...) -> [UInt64] {
        history[subject].points.values(of: measure, at: ago.map { now - $0 })
    }

    @Test mutating func anEmptyQueueDiffersFromOneThatWasNeverReported() {
        #expect(history.latestReadings(of: GroupID(7)) == nil)
        advance(.init(queue, Readings()))
        #expect(history.latestReadings(of: GroupID(7)) == Readings())
        advance(.init(queue, Readings([.ready: 500])))
        advance()
        #expect(history.latestReadings(of: GroupID(7))?[.ready] == 500)
        advance(.init(.queue(GroupID(8)), Readings()))
        history.forget { _ in true }
        #expect(history.latestReadings(of: GroupID(7)) == nil && history.latestReadings(of: GroupID(8)) == nil)
    }

    @Test mutating func aRestartedNodeKnowsTheRecentDropsOfAnAdoptedHistory() {
        advance(.init(.queue(GroupID(8)), Readings([.dropped: 1])))
        for _ in 0..<12 { advance() }
        let drops = Report.Entry(queue, Readings([.dropped: 5]))
        advance(drops)
        // The peer has closed the interval that is still open on the restarted node.
        var restartedHistory = ClusterHistory(limit: 64 << 20)
        restartedHistory.record(Report([drops]))
        restartedHistory.adopt(history.extract(part: 0, of: 1))
        #expect(!restartedHistory.droppingQueues.contains(GroupID(8)))
        restartedHistory.close(at: now)
        #expect(restartedHistory.droppingQueues == [GroupID(7)])
        #expect(restartedHistory.recentDrops(of: GroupID(7)) == 5)
    }

    @Test mutating func countersAccumulateAndGaugesKeepTheirLastValue() {
        advance(.init(queue, Readings([.ready: 10, .published: 10])))
        advance()
        advance(
            .init(queue, Readings([.ready: 4, .published: 5])), .init(queue, Readings([.ready: 2, .published: 15])))
        #expect(values(.ready, of: queue, ago: 15, 10, 5, 0) == [0, 10, 10, 2])
        #expect(values(.published, of: queue, ago: 15, 10, 5, 3, 0) == [0, 10, 10, 18, 30])
        #expect(history[queue].points.rate(of: .published, at: now) == 2)
        #expect(history.times == now - 15...now)
    }

    @Test mutating func unchangedReadingsUseNoMemory() {
        advance(.init(queue, Readings([.consumers: 1])))
        let size = history.size
        for _ in 0..<50 { advance(.init(queue, Readings([.consumers: 1])), .init(.queue(GroupID(8)), Readings())) }
        #expect(history.size == size)
    }

    @Test mutating func clusterGaugesSumTheLatestQueueValues() {
        let other = Subject.queue(GroupID(8))
        advance(.init(queue, Readings([.ready: 10])), .init(other, Readings([.ready: 5, .unacknowledged: 1])))
        advance(.init(queue, Readings([.ready: 20])))
        history.forget { $0 == other }
        advance()
        #expect(values(.ready, of: .cluster, ago: 10, 5, 0) == [15, 25, 20])
        #expect(values(.unacknowledged, of: .cluster, ago: 10, 5, 0) == [1, 1, 0])
    }

    @Test mutating func aNodeThatIsDownLeavesAGap() {
        let node = Report.Entry(.node(NodeID(2)), Readings([.memoryUsed: 9]))
        for isUp in [true, false, false, false, true] { advance(isUp ? [node] : []) }
        let times = [20, 15, 10, 5, 0].map { now - $0 }
        #expect(history[node.subject].points.covered(times, slack: 0) == [now - 20, now])
    }

    @Test mutating func olderPointsAreDownsampledWithoutLosingCounts() {
        var (random, sums) = (SeededRandom(seed: 1), [UInt64(0)])
        for _ in 0..<(ClusterHistory.span + 7_200) / ClusterHistory.interval {
            let count = random.next(below: 1_000)
            sums.append(sums[sums.count - 1] + count)
            let flow: KeyValuePairs<Measure, UInt64> = [
                .published: count, .delivered: count, .acknowledged: count, .ready: count, .unacknowledged: 50,
                .consumers: 2,
            ]
            advance(.init(queue, Readings(flow)))
        }
        for ago in [0, 5, 595, 660, 7_140, 7_800, 85_800] {
            let exact = sums[sums.count - 1 - ago / ClusterHistory.interval]
            #expect(values(.published, of: queue, ago: ago) == [exact], "\(ago) s ago")
        }
        #expect(history[queue].points.count < 400)
        history.forget { $0 == .cluster }
        #expect(history.size < 6_400, "ten thousand such queues are to fit into the default limit")
    }

    @Test mutating func memoryPressureReducesResolutionButKeepsCounts() {
        history = ClusterHistory(limit: 20_000)
        let queues = (1...20).map { Subject.queue(GroupID($0)) }
        for _ in 0..<300 {
            advance(queues.map { .init($0, Readings([.published: 100_000, .ready: 100_000])) })
            #expect(history.size <= history.limit)
        }
        #expect(queues.allSatisfy { values(.published, of: $0, ago: 0) == [30_000_000] })
    }

    @Test mutating func noNewSeriesIsCreatedAboveTheMemoryLimit() {
        history = ClusterHistory(limit: 10_000)
        advance((1...1_000).map { .init(.queue(GroupID($0)), Readings([.published: 1])) })
        #expect(history.size < 10_500)
    }

    @Test mutating func restartedNodeAdoptsAPeersHistory() throws {
        let exchange = Subject.exchange(vhost: Bytes("/"), name: Bytes("x"))
        let entries = [queue, exchange, .connection("c")].map {
            Report.Entry($0, Readings([.ready: 3, .published: 1]))
        }
        advance(entries, marks: [Mark(.lost, at: now, node: NodeID(1))])
        advance(entries)
        let peer = history
        history = ClusterHistory(limit: 1 << 20)
        advance(.init(queue, Readings([.ready: 8, .published: 4])))
        for part in 0..<3 { history.adopt(try Extract(decoding: Bytes(peer.extract(part: part, of: 3).encoded))) }
        history.reach(backTo: Self.startTime)
        advance()
        #expect(history.times == Self.startTime...now)
        #expect(values(.published, of: queue, ago: 15, 10, 5) == [1, 2, 6])
        #expect(values(.published, of: exchange, ago: 0) == [2])
        #expect(values(.ready, of: .cluster, ago: 10, 0) == [3, 8])
        #expect(history[.connection("c")].points.isEmpty)
        #expect(history.marks == peer.marks)
    }

    @Test mutating func duplicateMarksAreMergedButRecurrencesAreKept() {
        let marks = [(Mark.Kind.lost, 0), (.lost, 1), (.started, 2), (.lost, 4), (.lost, 60)]
        advance(marks: marks.map { Mark($0, at: now + $1, node: NodeID(1)) })
        #expect(history.marks.map { $0.time - Self.startTime } == [0, 2, 4, 60])
    }

    @Test mutating func recordingContinuesAfterTheClockIsSetBack() {
        advance(.init(queue, Readings([.published: 1])))
        now -= 10
        for _ in 0..<3 { advance(.init(queue, Readings([.published: 1]))) }
        #expect(values(.published, of: queue, ago: 0) == [4])
        now -= 3_600
        advance()
        #expect(history.times == now - 5...now)
    }

    @Test mutating func subjectsOfALaterReleaseAreSkipped() throws {
        /// Gives the subject of the virtual host "later" a kind that this release does not know.
        func relabelledBytes(_ encoded: [UInt8]) throws -> Bytes {
            let subject = [5, 5] + Array("later".utf8)
            var bytes = encoded
            bytes[try #require(bytes.indices.first { bytes[$0...].starts(with: subject) })] = 99
            return Bytes(bytes)
        }
        let later = Report.Entry(.virtualHost(Bytes("later")), Readings([.unroutable: 2]), unroutableKey: "k")
        let knownEntry = Report.Entry(queue, Readings([.ready: 3]))
        #expect(try Report(decoding: relabelledBytes(Report([later, knownEntry]).encoded)).entries == [knownEntry])
        for _ in 0..<3 { advance([later, knownEntry]) }
        let extract = try Extract(decoding: relabelledBytes(history.extract([later.subject, queue]).encoded))
        #expect(Array(extract.series.keys) == [queue])
    }

    @Test(arguments: 1...4) mutating func corruptPeerMessagesAreDecodedOrRefused(_ seed: Int) throws {
        let exchange = Subject.exchange(vhost: Bytes("/"), name: Bytes("x"))
        let report = Report(
            [.init(queue, Readings([.ready: .max])), .init(exchange, Readings([.unroutable: 2]), unroutableKey: "k")],
            marks: [Mark(.policySet, at: now, vhost: "/", name: "cap")])
        let decodedReport = try Report(decoding: Bytes(report.encoded))
        #expect(decodedReport.entries == report.entries && decodedReport.marks == report.marks)
        for _ in 0..<3 { advance(report.entries, marks: report.marks) }
        var (random, refused) = (SeededRandom(seed: UInt64(seed)), 0)
        for valid in [report.encoded, history.extract(part: 0, of: 1).encoded] {
            for _ in 0..<500 {
                var (bytes, history) = (valid, history)
                for _ in 0...random.next(below: 3) {
                    bytes[Int(random.next(below: UInt64(bytes.count)))] = UInt8(truncatingIfNeeded: random.next())
                }
                if let report = try? Report(decoding: Bytes(bytes)) { history.record(report) } else { refused += 1 }
                if let extract = try? Extract(decoding: Bytes(bytes)) { history.adopt(extract) }
                history.close(at: now + 5)
                for subject in history.subjects { #expect(history[subject].points.rate(of: .published, at: now) >= 0) }
            }
        }
        #expect(refused > 0)
    }

    @Test mutating func nodeStallCausesNoRateSpike() {
        advance()
        now += 55
        advance(.init(queue, Readings([.published: 600])))
        #expect(history[queue].points.rate(of: .published, at: now) == 10)
    }
}
