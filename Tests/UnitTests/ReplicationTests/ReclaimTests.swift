import Primitives
import Replication
import Testing
import Topology

/// Leadership returns to a preferred leader that stayed reachable while it was out of service.
@Suite struct ReclaimTests {
    @Test func revivedNodeRegainsLeadershipOnRequest() throws {
        var configuration = ShardConfiguration()
        configuration.leaderReturnDelay = .milliseconds(100)
        let nodes = ToyNodes(configuration)
        nodes.found()
        nodes.advance(milliseconds: 300)
        _ = nodes[1].propose(.putVirtualHost(VirtualHostRecord(name: "v")), now: nodes.now)
        nodes.runUntilIdle()
        let queue = try #require(nodes.declareQueue()?.group)
        func leader() -> NodeID? { nodes[2].leader(of: queue).node }
        nodes.advance(milliseconds: 50)
        #expect(leader() == NodeID(1))

        nodes[1].at(nodes.now).balancer.handOver()
        nodes.advance(milliseconds: 50)
        nodes[1].at(nodes.now).balancer.revive()
        nodes.advance(milliseconds: 3_000)
        #expect(leader() != NodeID(1))

        nodes[1].at(nodes.now).balancer.reclaimLeaderships()
        nodes.advance(milliseconds: 500)
        #expect(leader() == NodeID(1))
    }

    /// No node fails or returns here, so only the preferred leader's own request can bring the queue back.
    @Test func aLeadershipReturnsAfterAnElectionWithoutANodeFailure() throws {
        var configuration = ShardConfiguration()
        configuration.leaderReturnDelay = .milliseconds(100)
        let nodes = ToyNodes.withVirtualHost(configuration)
        let queue = try nodes.queue()
        nodes.advance(milliseconds: 300)
        nodes[1].nodeStalled(for: nodes[1].failureTimeout, now: nodes.now)
        nodes.advance(milliseconds: 50)
        #expect(nodes.servingLeader(of: queue) == 1, "a pause that the peers have not noticed changes nothing")
        nodes[1].nodeStalled(for: .seconds(5), now: nodes.now)
        nodes.advance(milliseconds: 200)
        #expect([2, 3].contains(nodes.servingLeader(of: queue)))
        nodes.advance(milliseconds: 1_500)
        #expect(nodes.servingLeader(of: queue) == 1)
    }
}
