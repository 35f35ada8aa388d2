import Primitives
import Raft
import Replication
import Testing
import Topology

/// Leadership transfers that find no successor.
@Suite struct HandOverTests {
    /// Returns a cluster in which node 1 has started a leadership transfer whose messages were lost.
    private func clusterWithLostTransfer() -> ToyNodes {
        let nodes = ToyNodes()
        nodes.found()
        nodes.advance(milliseconds: 50)
        nodes.cut = [NodeID(2), NodeID(3)]
        nodes[1].at(nodes.now).balancer.handOver()
        nodes.runUntilIdle()
        nodes.cut = []
        return nodes
    }

    private func commitsVirtualHost(_ name: String, _ nodes: ToyNodes) -> Bool {
        _ = nodes[1].propose(.putVirtualHost(VirtualHostRecord(name: name)), now: nodes.now)
        nodes.advance(milliseconds: 1_000)
        return nodes[1].topology.virtualHost(name) != nil
    }

    @Test func leaderKeepsServingAfterFailedTransfer() {
        let nodes = clusterWithLostTransfer()
        #expect(nodes.topology(of: 1)?.role == .leader)
        #expect(commitsVirtualHost("v", nodes))
    }

    /// Node 3 stays drained. The leader then fails, and node 2 lacks the last committed entry.
    @Test func drainedNodeLeadsTemporarilyIfNoOtherNodeCan() {
        let nodes = ToyNodes()
        nodes.found()
        nodes.advance(milliseconds: 50)
        nodes[3].at(nodes.now).balancer.handOver()
        nodes.cut(NodeID(2))
        #expect(commitsVirtualHost("last", nodes))
        nodes.cut(NodeID(1))
        nodes.heal(NodeID(2))
        nodes.cut(NodeID(1))
        nodes.advance(milliseconds: 3_000)
        #expect(nodes[2].topology.virtualHost("last") != nil)
        #expect(nodes.topology(of: 2)?.role == .leader)
    }

    @Test func drainedNodesDoNotHandOverToEachOther() {
        let nodes = ToyNodes()
        nodes.found()
        nodes.advance(milliseconds: 50)
        nodes.cut(NodeID(3))
        for node: UInt16 in [1, 2] { nodes[node].at(nodes.now).balancer.handOver() }
        nodes.advance(milliseconds: 500)
        #expect(commitsVirtualHost("v", nodes))
    }

    @Test func revivedNodeKeepsServing() {
        let nodes = clusterWithLostTransfer()
        nodes[1].at(nodes.now).balancer.revive()
        #expect(commitsVirtualHost("v", nodes))
    }
}
