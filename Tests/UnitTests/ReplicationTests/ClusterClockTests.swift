import Primitives
import Replication
import Testing

/// The cluster time, which is the median of the nodes' wall clocks.
@Suite struct ClusterClockTests {
    private static let start = Instant.zero + .seconds(10)
    private static let correct = WallTime(milliseconds: 1_800_000_000_000)

    private static func wallTimeAhead(_ lead: Int64) -> WallTime {
        WallTime(milliseconds: UInt64(Int64(correct.milliseconds) + lead))
    }

    @Test(
        arguments: [
            ([0], 0), ([20, 0], 0), ([-20, 0], -20), ([20, 0, 1], 1), ([0, 20, 1], 1), ([0, 30, 20, 1], 1),
            ([-20, 0, 1], 0), ([30, 20, 0, 1, 2], 2),
        ] as [([Int64], Int64)])
    func clusterTimeIsMedianOfNodeClocks(leads: [Int64], expected: Int64) {
        let minute: Int64 = 60_000
        var clock = ClusterClock()
        clock.size = leads.count
        clock.record(ClusterClockTests.wallTimeAhead(leads[0] * minute), at: ClusterClockTests.start)
        for (index, lead) in leads.enumerated().dropFirst() {
            clock.record(
                ClusterClockTests.wallTimeAhead(lead * minute), of: NodeID(UInt16(index)), sequence: 1,
                at: ClusterClockTests.start)
        }
        #expect(clock[ClusterClockTests.start] == ClusterClockTests.wallTimeAhead(expected * minute))
        #expect(clock.error == (leads[0] - expected) * minute)
        #expect(
            clock[ClusterClockTests.start + .seconds(5)] == ClusterClockTests.wallTimeAhead(expected * minute + 5_000))
    }

    /// The caller records a node's last heartbeat repeatedly.
    @Test func rerecordingSameHeartbeatDoesNotShiftTime() {
        var clock = ClusterClock()
        clock.record(ClusterClockTests.correct, at: ClusterClockTests.start)
        for second in 0..<5 as Range<UInt64> {
            clock.record(
                ClusterClockTests.correct, of: NodeID(2), sequence: 7, at: ClusterClockTests.start + .seconds(second))
        }
        #expect(clock.error == 0)
        clock.record(.zero, of: NodeID(2), sequence: 8, at: ClusterClockTests.start)
        #expect(clock[ClusterClockTests.start] == .zero)
        clock.forget(NodeID(2))
        #expect(clock[ClusterClockTests.start] == ClusterClockTests.correct)
    }

    /// Delays do not end early because a heartbeat was slow.
    @Test func leastDelayedHeartbeatDeterminesPeerClock() {
        let start = ClusterClockTests.start
        var clock = ClusterClock()
        clock.size = 3
        clock.record(ClusterClockTests.wallTimeAhead(60_000), at: start)
        for (sequence, late) in [30, 4, 50, 9, 80].enumerated() {
            clock.record(
                ClusterClockTests.wallTimeAhead(Int64(-late)), of: NodeID(2), sequence: UInt64(sequence), at: start)
            let expected: Int64 = sequence == 0 ? -30 : -4
            #expect(clock[start] == ClusterClockTests.wallTimeAhead(expected))
        }
        // The peer's clock is set back.
        clock.record(ClusterClockTests.wallTimeAhead(-5_000), of: NodeID(2), sequence: 9, at: start)
        #expect(clock[start] == ClusterClockTests.wallTimeAhead(-5_000))
    }

    /// Heartbeats are read late, especially the first ones. If all clocks are correct, the cluster time must not lag
    /// and then catch up, because that would expire messages early.
    @Test(arguments: [[10, 0], [18, 7, 1], [0, 400, 3], [1_000, 0]] as [[Int64]], [1, 2])
    func delayedHeartbeatsDoNotMakeCorrectClockLag(ages: [Int64], heard: UInt16) {
        let start = ClusterClockTests.start
        var clock = ClusterClock()
        clock.size = 3
        clock.record(ClusterClockTests.correct, at: start)
        for (sequence, age) in ages.enumerated() {
            for node in 1...heard {
                clock.record(
                    ClusterClockTests.wallTimeAhead(-age), of: NodeID(node + 1), sequence: UInt64(sequence), at: start)
                #expect(clock[start] == ClusterClockTests.correct)
            }
        }
    }

    /// A heartbeat cannot arrive before it is sent, and its delay accounts for at most one second.
    @Test(arguments: [-1_001, -20, 1_001] as [Int64])
    func provablyWrongLocalClockIsIgnored(lead: Int64) {
        let start = ClusterClockTests.start
        var clock = ClusterClock()
        clock.size = 3
        clock.record(ClusterClockTests.wallTimeAhead(lead), at: start)
        for node in [NodeID(2), NodeID(3)] { clock.record(ClusterClockTests.correct, of: node, sequence: 1, at: start) }
        #expect(clock[start] == ClusterClockTests.correct && clock.error == lead)
    }

    /// The time is unknown until a majority is heard. If a peer goes away, the last known time continues.
    @Test func twoClocksThatDifferDoNotChangeTheCorrection() {
        let start = ClusterClockTests.start
        var clock = ClusterClock()
        clock.size = 3
        clock.record(ClusterClockTests.correct, at: start)
        clock.record(ClusterClockTests.wallTimeAhead(-90_000), of: NodeID(2), sequence: 1, at: start)
        #expect(clock.correction == nil)
        clock.record(ClusterClockTests.correct, of: NodeID(3), sequence: 1, at: start)
        clock.forget(NodeID(3))
        #expect(clock.correction == 0)
        clock.record(ClusterClockTests.wallTimeAhead(60_000), at: start)
        #expect(clock.correction == 60_000)
    }

    @Test func clusterTimeNeedsMajority() {
        let start = ClusterClockTests.start
        var clock = ClusterClock()
        clock.size = 3
        clock.record(ClusterClockTests.wallTimeAhead(90_000), at: start)
        #expect(!clock.isKnown)
        clock.record(ClusterClockTests.correct, of: NodeID(2), sequence: 1, at: start)
        #expect(clock.isKnown && clock[start] == ClusterClockTests.correct && clock.error == 90_000)
        clock.forget(NodeID(2))
        #expect(clock[start] == ClusterClockTests.correct)
        var alone = ClusterClock()
        alone.size = 3
        alone.record(ClusterClockTests.correct, at: start)
        #expect(!alone.isKnown && alone[start] == ClusterClockTests.correct)
    }
}
