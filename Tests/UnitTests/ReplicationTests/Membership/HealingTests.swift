import Primitives
import Replication
import Testing
import Topology

/// Replicas that are rebuilt after their node has been away.
@Suite struct HealingTests {
    /// One node for each letter, which names its zone. Three queues are on the first three nodes.
    private func cluster(zones: String, after: Interval? = .seconds(1)) -> ToyNodes {
        var configuration = ShardConfiguration()
        configuration.healing.after = after
        configuration.healing.concurrency = 1
        let nodes = ToyNodes.registered(configuration, zones: zones.map(String.init))
        for _ in 4...zones.count {
            _ = nodes.addNode()
            nodes.advance(milliseconds: 300)
        }
        nodes.announceStarts()
        _ = nodes[1].propose(.putVirtualHost(VirtualHostRecord(name: "v")), now: nodes.now)
        for name in ["p", "q", "r"] { nodes.declareQueue(name) }
        nodes.advance(milliseconds: 300)
        return nodes
    }

    /// The distinct sets of voters that the queues have.
    private func voters(_ nodes: ToyNodes) -> Set<[UInt16]> {
        Set(
            nodes[1].topology.queues.map { queue in
                let members = nodes[1].inspector.configurations(of: queue.group).last?.descriptor.members ?? []
                return members.filter { $0.role == .voter }.map(\.node.rawValue)
            })
    }

    @Test func replicasAreRebuiltInTheLostNodesZone() {
        let nodes = cluster(zones: "abcac")
        nodes.cut(NodeID(3))
        nodes.advance(milliseconds: 900)
        #expect(voters(nodes) == [[1, 2, 3]])
        nodes.advance(milliseconds: 2_000)
        #expect(voters(nodes) == [[1, 2, 5]])

        nodes.heal(NodeID(3))
        nodes.advance(milliseconds: 1_000)
        #expect(nodes[1].topology.queues.allSatisfy { nodes[3].replicaState(of: $0.group) == nil })
    }

    @Test func healingIsSkippedIfDisabledOrZoneSpreadWouldWorsen() {
        for nodes in [cluster(zones: "abcc", after: nil), cluster(zones: "abca")] {
            nodes.cut(NodeID(3))
            nodes.advance(milliseconds: 3_000)
            #expect(voters(nodes) == [[1, 2, 3]])
        }
    }

    @Test func aNodeWithAnAlarmGetsNoReplicas() {
        let nodes = cluster(zones: "abccc")
        for shard in nodes.shards { shard.healer.alarmedNodes = [NodeID(4)] }
        nodes.cut(NodeID(3))
        nodes.advance(milliseconds: 3_000)
        #expect(voters(nodes) == [[1, 2, 5]])
    }

    @Test func nodeReachableByOtherPeersIsNotReplaced() {
        let nodes = cluster(zones: "abcc")
        nodes.cutLink(NodeID(1), NodeID(3))
        nodes.advance(milliseconds: 3_000)
        #expect(voters(nodes) == [[1, 2, 3]])
    }

    @Test func healingDelayRestartsAfterPartition() {
        let nodes = cluster(zones: "abcac")
        nodes.cut(NodeID(3))
        nodes.cut(NodeID(4))
        nodes.advance(milliseconds: 3_000)
        for peer: UInt16 in [1, 2, 5] { #expect(nodes[peer].topology.replicaCount(on: NodeID(3)) == 3) }
        nodes.heal(NodeID(4))
        nodes.cut(NodeID(3))
        nodes.advance(milliseconds: 900)
        #expect(voters(nodes) == [[1, 2, 3]])
        nodes.advance(milliseconds: 2_000)
        #expect(voters(nodes) == [[1, 2, 5]])
    }

    @Test func aQueueWithoutAMajorityKeepsItsMembers() throws {
        let topology = cluster(zones: "abcbc")[1].topology
        let live = [NodeID(1), NodeID(4), NodeID(5)]
        var planner = HealingPlanner(topology, lost: [NodeID(2), NodeID(3)], among: EligibleNodes(live: live))
        let members = planner.heal(try #require(topology.queues.first))
        #expect(members == nil)
    }
}
