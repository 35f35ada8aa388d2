import LogStore
import Primitives
import Replication
import Testing
import Topology

@Suite struct EntryRepairTests {
    /// A follower restarts with a damaged entry while it has no links, and fetches the entry when they are back.
    @Test func damageFoundAtRestartIsRepairedOnceLinked() throws {
        let nodes = ToyNodes.withVirtualHost()
        let queue = try nodes.queue()
        nodes.fill(queue, messages: 5)
        let index = try #require(nodes[3].replicaState(of: queue.group)).lastIndex - 2
        nodes.cut(NodeID(3))
        nodes.damaged[NodeID(3)] = (queue.group, index)
        nodes.restart(NodeID(3))
        nodes.advance(milliseconds: 300)
        #expect(Array(nodes[3].inspector.damagedEntries(of: queue.group).keys) == [index])
        #expect(nodes[3].repair.totals.found == 1 && nodes[3].repair.totals.repaired == 0)

        nodes.damaged = [:]
        nodes.heal(NodeID(3))
        nodes.advance(milliseconds: 300)
        #expect(nodes[3].inspector.damagedEntries(of: queue.group).isEmpty)
        #expect(nodes[3].repair.totals.repaired == 1)
        #expect(nodes.messages(in: queue, on: 3) == 5)
    }

    @Test func aSegmentThatIsReportedDuringAVerificationIsVerifiedToo() throws {
        let nodes = ToyNodes.withVirtualHost()
        let queue = try nodes.queue()
        nodes.activeSegment = 2
        nodes.fill(queue, messages: 5)
        let index = try #require(nodes[3].replicaState(of: queue.group)).lastIndex - 2
        nodes.damaged[NodeID(3)] = (queue.group, index)
        for segment: UInt32 in [1, 2] {
            var report = ScrubReport(segment: segment, bytes: 1)
            report.problems = [DirectoryProblem("the footer is damaged", segment: segment)]
            nodes[3].at(nodes.now).repair.scrubbed(report)
        }
        nodes.advance(milliseconds: 300)
        #expect(nodes[3].repair.totals.found == 1 && nodes[3].repair.totals.repaired == 1)
    }
}
