import Primitives
import Replication
import Testing
import Topology

@Suite struct LeadershipSummaryTests {
    private func at(_ milliseconds: UInt64) -> Instant { .zero + .milliseconds(milliseconds) }

    private func electionEvent(_ group: UInt64, after node: UInt16, isUp: Bool = false, gap: UInt64 = 1) -> ShardEvent {
        .becameLeader(
            GroupID(group), Term(2), after: LostLeader(node: NodeID(node), isUp: isUp, gap: .milliseconds(gap)))
    }

    @Test func hasOneLineForEachNodeAndReason() throws {
        var summary = LeadershipSummary()
        for (group, gap) in [(1, 58), (2, 3), (3, 12)] as [(UInt64, UInt64)] {
            summary.add(electionEvent(group, after: 1, gap: gap), at: at(group))
        }
        summary.add(electionEvent(4, after: 1, isUp: true), at: at(4))
        summary.add(electionEvent(5, after: 3), at: at(5))
        summary.add(.becameLeader(GroupID(6), Term(1), after: nil), at: at(6))
        // Two events of the same queue count as one queue.
        for term: UInt64 in [1, 2] { summary.add(.steppedDown(GroupID(7), Term(term)), at: at(7)) }
        let early = summary.takeDue(at: at(400))
        let lines = summary.takeDue(at: at(600))
        let reasons: [LeadershipSummary.Reason] = [
            .succeeded(NodeID(1), isUp: false), .succeeded(NodeID(1), isUp: true), .succeeded(NodeID(3), isUp: false),
            .elected, .steppedDown,
        ]
        try #require(early.isEmpty && lines.map(\.reason) == reasons)
        #expect(lines.map(\.queues) == [3, 1, 1, 1, 1])
        #expect(lines[0].medianGap == .milliseconds(12) && lines[0].longestGap == .milliseconds(58))
        #expect(lines[3].group == GroupID(6) && lines[3].medianGap == nil && lines[3].longestGap == nil)
        let rest = summary.takeAll()
        #expect(rest.isEmpty)
    }

    @Test func continuousChangesAreReportedEveryFiveSeconds() {
        var summary = LeadershipSummary()
        var counts: [Int] = []
        for step: UInt64 in 0..<110 {
            summary.add(electionEvent(step + 1, after: 1), at: at(step * 100))
            counts += summary.takeDue(at: at(step * 100)).map(\.queues)
        }
        counts += summary.takeAll().map(\.queues)
        #expect(counts == [51, 51, 8])
    }

    @Test func metadataGroupAndUnrelatedEventsAreNotSummarized() {
        var summary = LeadershipSummary()
        summary.add(.becameLeader(.topology, Term(1), after: nil), at: .zero)
        summary.add(.steppedDown(.topology, Term(1)), at: .zero)
        summary.add(.replicaCreated(GroupID(1)), at: .zero)
        let lines = summary.takeAll()
        #expect(lines.isEmpty)
    }
}
