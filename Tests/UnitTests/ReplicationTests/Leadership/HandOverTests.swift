import Primitives
import Raft
import Replication
import Testing
import Topology

/// A leadership that finds nobody to take it.
@Suite struct HandOverTests {
    /// The first node leads and offers that to a successor, which does not hear of it.
    private func offered() -> ToyNodes {
        let nodes = ToyNodes()
        nodes.found()
        nodes.advance(milliseconds: 50)
        nodes.cut = [NodeID(2), NodeID(3)]
        nodes[1].balancer.handOver(now: nodes.now)
        nodes.settle()
        nodes.cut = []
        return nodes
    }

    private func isTaken(_ name: String, _ nodes: ToyNodes) -> Bool {
        _ = nodes[1].propose(.putVirtualHost(VirtualHostRecord(name: name)), now: nodes.now)
        nodes.advance(milliseconds: 1_000)
        return nodes[1].topology.virtualHost(name) != nil
    }

    @Test func aLeaderThatNobodyFollowsGoesOn() {
        let nodes = offered()
        #expect(nodes.topology(of: 1)?.role == .leader)
        #expect(isTaken("v", nodes))
    }

    /// A node is drained and stays so. Then the leader ends, and the third node lacks what was confirmed last.
    @Test func aDrainedNodeLeadsRatherThanNobody() {
        let nodes = ToyNodes()
        nodes.found()
        nodes.advance(milliseconds: 50)
        nodes[3].balancer.handOver(now: nodes.now)
        nodes.cut(NodeID(2))
        #expect(isTaken("last", nodes))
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
        for node: UInt16 in [1, 2] { nodes[node].balancer.handOver(now: nodes.now) }
        nodes.advance(milliseconds: 500)
        #expect(isTaken("v", nodes))
    }

    @Test func aNodeThatIsRevivedGoesOn() {
        let nodes = offered()
        nodes[1].balancer.revive(now: nodes.now)
        #expect(isTaken("v", nodes))
    }
}
