import Primitives
import Replication
import Testing

/// The time of most clocks.
@Suite struct ClusterClockTests {
    private static let start = Instant.zero + .seconds(10)
    private static let right = WallTime(milliseconds: 1_800_000_000_000)

    private static func wall(_ lead: Int64) -> WallTime {
        WallTime(milliseconds: UInt64(Int64(right.milliseconds) + lead))
    }

    @Test(
        arguments: [
            ([0], 0), ([20, 0], 0), ([-20, 0], -20), ([20, 0, 1], 1), ([0, 20, 1], 1), ([0, 30, 20, 1], 1),
            ([-20, 0, 1], 0), ([30, 20, 0, 1, 2], 2),
        ] as [([Int64], Int64)])
    func theMiddleClockCounts(leads: [Int64], expected: Int64) {
        let minute: Int64 = 60_000
        var clock = ClusterClock()
        clock.size = leads.count
        clock.record(ClusterClockTests.wall(leads[0] * minute), at: ClusterClockTests.start)
        for (index, lead) in leads.enumerated().dropFirst() {
            clock.record(
                ClusterClockTests.wall(lead * minute), of: NodeID(UInt16(index)), sequence: 1,
                at: ClusterClockTests.start)
        }
        #expect(clock[ClusterClockTests.start] == ClusterClockTests.wall(expected * minute))
        #expect(clock.error == (leads[0] - expected) * minute)
        #expect(clock[ClusterClockTests.start + .seconds(5)] == ClusterClockTests.wall(expected * minute + 5_000))
    }

    /// The last heartbeat of a node is looked at again and again.
    @Test func aHeartbeatIsOfOneMoment() {
        var clock = ClusterClock()
        clock.record(ClusterClockTests.right, at: ClusterClockTests.start)
        for second in 0..<5 as Range<UInt64> {
            clock.record(
                ClusterClockTests.right, of: NodeID(2), sequence: 7, at: ClusterClockTests.start + .seconds(second))
        }
        #expect(clock.error == 0)
        clock.record(.zero, of: NodeID(2), sequence: 8, at: ClusterClockTests.start)
        #expect(clock[ClusterClockTests.start] == .zero)
        clock.forget(NodeID(2))
        #expect(clock[ClusterClockTests.start] == ClusterClockTests.right)
    }

    /// Delays do not end early because a heartbeat was slow.
    @Test func theQuickestHeartbeatCounts() {
        let start = ClusterClockTests.start
        var clock = ClusterClock()
        clock.size = 3
        clock.record(ClusterClockTests.wall(60_000), at: start)
        for (sequence, late) in [30, 4, 50, 9, 80].enumerated() {
            clock.record(ClusterClockTests.wall(Int64(-late)), of: NodeID(2), sequence: UInt64(sequence), at: start)
            let expected: Int64 = sequence == 0 ? -30 : -4
            #expect(clock[start] == ClusterClockTests.wall(expected))
        }
        // Somebody sets it back.
        clock.record(ClusterClockTests.wall(-5_000), of: NodeID(2), sequence: 9, at: start)
        #expect(clock[start] == ClusterClockTests.wall(-5_000))
    }

    /// Heartbeats are old when they are read, the first ones most: where all clocks are right, no life is cut short by
    /// a time that lags and then catches up.
    @Test(arguments: [[10, 0], [18, 7, 1], [0, 400, 3], [1_000, 0]] as [[Int64]], [1, 2])
    func lateHeartbeatsDoNotHoldBackARightClock(ages: [Int64], heard: UInt16) {
        let start = ClusterClockTests.start
        var clock = ClusterClock()
        clock.size = 3
        clock.record(ClusterClockTests.right, at: start)
        for (sequence, age) in ages.enumerated() {
            for node in 1...heard {
                clock.record(ClusterClockTests.wall(-age), of: NodeID(node + 1), sequence: UInt64(sequence), at: start)
                #expect(clock[start] == ClusterClockTests.right)
            }
        }
    }

    /// No heartbeat arrives before it is sent, and its age explains a second at most.
    @Test(arguments: [-1_001, -20, 1_001] as [Int64])
    func aClockThatIsKnownToBeWrongDoesNotCount(lead: Int64) {
        let start = ClusterClockTests.start
        var clock = ClusterClock()
        clock.size = 3
        clock.record(ClusterClockTests.wall(lead), at: start)
        for node in [NodeID(2), NodeID(3)] { clock.record(ClusterClockTests.right, of: node, sequence: 1, at: start) }
        #expect(clock[start] == ClusterClockTests.right && clock.error == lead)
    }

    /// Who hears nobody has no say, and goes on as it was.
    @Test func aMajorityIsNeeded() {
        let start = ClusterClockTests.start
        var clock = ClusterClock()
        clock.size = 3
        clock.record(ClusterClockTests.wall(90_000), at: start)
        #expect(!clock.isKnown)
        clock.record(ClusterClockTests.right, of: NodeID(2), sequence: 1, at: start)
        #expect(clock.isKnown && clock[start] == ClusterClockTests.right && clock.error == 90_000)
        clock.forget(NodeID(2))
        #expect(clock[start] == ClusterClockTests.right)
        // One of an older release is heard, and does not tell.
        clock.record(nil, of: NodeID(3), sequence: 1, at: start)
        #expect(clock[start] == ClusterClockTests.wall(90_000))
        var alone = ClusterClock()
        alone.size = 3
        alone.record(ClusterClockTests.right, at: start)
        #expect(!alone.isKnown && alone[start] == ClusterClockTests.right)
    }
}
