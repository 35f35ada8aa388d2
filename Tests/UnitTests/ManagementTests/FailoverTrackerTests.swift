import History
import Management
import NodeTypes
import PeerLink
import Primitives
import Replication
import Testing

@Suite struct FailoverTrackerTests {
    private let node = NodeID(1)
    private let group = GroupID(7)
    private var journal = EventJournal()
    private var tracker = FailoverTracker()

    private mutating func recordEvent(_ event: JournalEvent, at milliseconds: UInt64) {
        journal.note(event, at: Instant.zero + .milliseconds(milliseconds))
    }

    private mutating func elect(at milliseconds: UInt64, gap: UInt64, isUp: Bool = false) {
        let lostLeader = LostLeader(node: node, isUp: isUp, gap: .milliseconds(gap))
        recordEvent(.elected(group, Term(2), after: lostLeader), at: milliseconds)
    }

    private mutating func newFailovers() -> [Failover] {
        tracker.process(
            journal.records(after: tracker.lastEvent), microseconds: { Int($0.nanoseconds / 1_000) },
            queue: { _ in ("orders", "/") }
        ).incidents
    }

    @Test mutating func aFailoverLastsFromTheLastHeartbeatToTheFirstCommit() {
        recordEvent(.nodeSuspected(node, .silence(.milliseconds(301))), at: 10_000)
        elect(at: 10_030, gap: 30)
        #expect(newFailovers().isEmpty)
        recordEvent(.committed(group, Term(2)), at: 10_034)
        let stages = Failover.Stages(detection: 301_000, election: 30_000, recovery: 4_000)
        let expected = Failover(of: node, reason: "silence", began: 9_699_000, stages, queue: "orders", vhost: "/")
        #expect(newFailovers() == [expected])
        recordEvent(.steppedDown(group, Term(3)), at: 20_000)
        #expect(newFailovers().isEmpty)
    }

    @Test mutating func anEarlierSuspicionDoesNotCountForALaterFailure() {
        recordEvent(.nodeSuspected(node, .silence(.milliseconds(300))), at: 10_000)
        recordEvent(.nodeUp(node, Incarnation(1)), at: 10_100)
        recordEvent(.nodeSuspected(node, .linkReset), at: 11_000)
        elect(at: 11_005, gap: 5)
        recordEvent(.committed(group, Term(2)), at: 11_006)
        #expect(newFailovers().map { "\($0.reason) \($0.stages.total)" } == ["link_reset 6000"])
    }

    @Test mutating func leaderThatStepsDownBeforeCommittingEndsNoFailover() {
        recordEvent(.nodeSuspected(node, .linkReset), at: 10_000)
        elect(at: 10_005, gap: 5)
        recordEvent(.steppedDown(group, Term(3)), at: 10_300)
        #expect(newFailovers().isEmpty)
    }

    @Test mutating func aHandoverCountsOnlyIfItTakesASecond() {
        elect(at: 10_000, gap: 3, isUp: true)
        recordEvent(.committed(group, Term(2)), at: 10_001)
        #expect(newFailovers().isEmpty)
        elect(at: 20_000, gap: 1_500, isUp: true)
        recordEvent(.committed(group, Term(2)), at: 20_000)
        #expect(newFailovers().map { "\($0.reason) \($0.stages.total)" } == ["stepped_down 1500000"])
    }
}
