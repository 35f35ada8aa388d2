import Primitives
import Raft
import Replication
import Testing
import Topology

/// Many groups that lose their leader at once.
@Suite struct CampaignTests {
    private static let queues = 24

    @Test func groupsAskForVotesSomeAtATime() throws {
        var configuration = ShardConfiguration()
        configuration.campaignLimit = 4
        let nodes = ToyNodes(configuration)
        nodes.found()
        nodes.advance(milliseconds: 50)
        _ = nodes[1].propose(.putVirtualHost(VirtualHostRecord(name: "v")), now: nodes.now)
        for number in 1...CampaignTests.queues { nodes.declareQueue("q\(number)") }
        nodes.advance(milliseconds: 100)
        let groups = nodes[2].topology.queues.map(\.group)
        #expect(groups.count == CampaignTests.queues)
        func asking() -> Int { groups.count { nodes[2].replicaState(of: $0)?.role == .preCandidate } }

        // Node 2 hears nobody's answer.
        nodes.cut = [NodeID(1), NodeID(3)]
        nodes[2].nodeSuspected(NodeID(1), now: nodes.now)
        nodes.advance(milliseconds: 1)
        #expect((1...4).contains(asking()))
        // Those that were not heard make room for the others.
        nodes.advance(milliseconds: 2_000)
        #expect(asking() == CampaignTests.queues)

        nodes.cut = [NodeID(1)]
        nodes[3].nodeSuspected(NodeID(1), now: nodes.now)
        nodes.advance(milliseconds: 2_000)
        #expect(nodes[2].campaigns.leaderlessGroups == 0 && nodes[3].campaigns.leaderlessGroups == 0)
    }
}
