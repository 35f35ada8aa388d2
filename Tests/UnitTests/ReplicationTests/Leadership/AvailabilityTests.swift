import LogStore
import Primitives
import QuorumQueue
import Replication
import Testing
import Topology

/// A queue with a live majority serves the clients of every ready node. Leadership moves only to a replica that can
/// serve.
@Suite struct AvailabilityTests {
    private let one = NodeID(1)
    private let two = NodeID(2)
    private let three = NodeID(3)

    private static func snapshots(after threshold: Int) -> ShardConfiguration {
        var configuration = ShardConfiguration()
        configuration.snapshotThreshold = threshold
        return configuration
    }

    @Test func leadershipMovesToNodeThatReachesBothEndsOfCutLink() throws {
        let nodes = ToyNodes.withVirtualHost()
        let queue = try nodes.queue(ledBy: 1)
        nodes.cutLink(one, three)
        nodes.advance(milliseconds: 3_000)
        #expect(nodes.servingLeader(of: queue) == 2)
        #expect(nodes[3].leader(of: queue.group).node == two && nodes[3].topologyLeader == two)
        // The preferred leader does not get the queue back while the link is cut.
        nodes.advance(milliseconds: 12_000)
        #expect(nodes.servingLeader(of: queue) == 2)
        nodes.link(one, three)
        nodes.advance(milliseconds: 11_000)
        #expect(nodes.servingLeader(of: queue) == 1)
    }

    @Test func aFailedNodeMovesNoOtherLeadership() throws {
        let nodes = ToyNodes.withVirtualHost()
        let queue = try nodes.queue(ledBy: 1)
        let term = nodes[1].replicaState(of: queue.group)?.term
        nodes.cutLink(one, three)
        nodes.advance(milliseconds: 1_000)
        nodes.cut(three)
        nodes.advance(milliseconds: 5_000)
        #expect(nodes.servingLeader(of: queue) == 1 && nodes[1].replicaState(of: queue.group)?.term == term)
    }

    @Test func growingBacklogIsNotFullyReplayedAtRestart() throws {
        let nodes = ToyNodes.withVirtualHost(AvailabilityTests.snapshots(after: 10_000))
        let queue = try nodes.queue()
        nodes.fill(queue, messages: 300)
        nodes.advance(milliseconds: 600)
        nodes.restart()
        nodes.completeDelayedReads()
        nodes.advance(milliseconds: 500)
        for node in 1...3 as ClosedRange<UInt16> {
            #expect(nodes.messages(in: queue, on: node) == 300)
            #expect(try #require(nodes[node].lifecycle.recovery[queue.group]).replayed < 150)
        }
    }

    @Test func aReplayingNodeGetsItsLeadershipBackOnlyAfterTheReplay() throws {
        let nodes = ToyNodes.withVirtualHost()
        let queue = try nodes.queue(ledBy: 2)
        nodes.fill(queue, messages: 20)
        nodes.cut(two)
        nodes.advance(milliseconds: 200)
        let successor = try #require(nodes.servingLeader(of: queue))
        nodes.delaysReads = true
        nodes.restart(two)
        nodes.heal(two)
        nodes.advance(milliseconds: 11_000)
        #expect(nodes.servingLeader(of: queue) == successor)
        #expect(nodes[2].readiness.lateReplicas > 0)
        nodes.completeDelayedReads()
        nodes.advance(milliseconds: 1_200)
        #expect(nodes.servingLeader(of: queue) == 2 && nodes[2].readiness.lateReplicas == 0)
    }

    @Test func aDrainedLeaderWaitsForAFollowerToFinishItsReplay() throws {
        let nodes = ToyNodes.withVirtualHost()
        let queue = try nodes.queue(ledBy: 1)
        nodes.fill(queue, messages: 20)
        nodes.cut(two)
        nodes.delaysReads = true
        nodes.restart(two)
        nodes.heal(two)
        nodes.cut(three)
        nodes[1].at(nodes.now).balancer.handOver()
        nodes.advance(milliseconds: 300)
        #expect(nodes.servingLeader(of: queue) == 1)
        nodes.completeDelayedReads()
        nodes.advance(milliseconds: 100)
        #expect(nodes.servingLeader(of: queue) == 2)
    }

    /// Node 1 has the longest log, with a damaged entry that node 2 has replaced by a snapshot. Node 3 is down.
    @Test func aDamagedObsoleteEntryInTheLongestLogDoesNotPreventAnElection() throws {
        let nodes = ToyNodes.withVirtualHost(AvailabilityTests.snapshots(after: 2_000))
        let queue = try nodes.queue()
        let client = ToyClient(queue, nodes)
        for _ in 0..<10 { client.publish(String(repeating: "x", count: 1_000)) }
        client.purge()
        nodes.advance(milliseconds: 600)
        #expect(nodes[2].inspector.base(of: queue.group) > LogIndex(8))
        nodes.cut(two)
        client.publish("only nodes 1 and 3 have this")
        nodes.advance(milliseconds: 30)
        nodes.onLeaderMessage = { _, _, _ in }
        for node in [one, three] { nodes.cut(node) }
        nodes.records[one] = nodes.records[one]?.map { record in
            guard case .snapshotCurrent = record, record.group == queue.group else { return record }
            return .truncate(group: queue.group, from: LogIndex(1_000))
        }
        nodes.damaged[one] = (queue.group, LogIndex(7))
        nodes.restart(one)
        nodes.link(one, two)
        nodes.advance(milliseconds: 2_500)
        #expect(nodes.servingLeader(of: queue) == 2)
        #expect(nodes.messages(in: queue, on: 1) == 1 && nodes.messages(in: queue, on: 2) == 1)
        #expect(nodes[1].inspector.damagedEntries(of: queue.group).isEmpty)
    }

    /// Node 1 finds an uncommitted entry damaged, and then gets a snapshot with another entry at that index.
    @Test func installedSnapshotClearsDamageOfReplacedEntries() throws {
        let nodes = ToyNodes.withVirtualHost(AvailabilityTests.snapshots(after: 16))
        let queue = try nodes.queue(ledBy: 2)
        nodes.cut.insert(two)
        for _ in 0..<4 {
            nodes[2].propose(QueueMachine.tick, to: queue.group)
            nodes.runUntilIdle()
        }
        let abandoned = try #require(nodes[2].replicaState(of: queue.group)).lastIndex
        nodes.cut(two)
        nodes.advance(milliseconds: 200)
        nodes.fill(queue, messages: 10)
        nodes.advance(milliseconds: 600)
        nodes.damaged[two] = (queue.group, abandoned)
        nodes.restart(two)
        nodes.damaged = [:]
        nodes.heal(two)
        nodes.advance(milliseconds: 500)
        #expect(
            nodes[2].inspector.base(of: queue.group) > abandoned
                && nodes[2].inspector.location(of: queue.group, at: abandoned) != nil)
        #expect(nodes[2].inspector.damagedEntries(of: queue.group).isEmpty)
    }
}
