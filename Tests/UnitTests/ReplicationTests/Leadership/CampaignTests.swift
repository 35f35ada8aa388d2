import Primitives
import Raft
import Replication
import Testing
import Topology

/// Many groups that lose their leader at once.
@Suite struct CampaignTests {
    private static let queues = 24

    private let nodes: ToyNodes
    private let queues: [QueueRecord]

    /// Node 1 leads all queues. Two idle groups may campaign at a time.
    init() throws {
        var configuration = ShardConfiguration()
        configuration.campaignLimit = 8
        let nodes = ToyNodes.withVirtualHost(configuration)
        queues = try (1...CampaignTests.queues).map { try nodes.queue("q\($0)") }
        self.nodes = nodes
    }

    private var campaigningGroups: [GroupID] {
        queues.map(\.group).filter { nodes[2].replicaState(of: $0)?.role == .preCandidate }
    }

    /// Node 2 loses the leader and gets no answers from node 3.
    private func loseLeaderWithoutAnswers() {
        nodes.cut = [NodeID(1), NodeID(3)]
        nodes[2].nodeSuspected(NodeID(1), now: nodes.now)
    }

    @Test func unansweredCampaignsCountTowardsConcurrencyLimit() {
        loseLeaderWithoutAnswers()
        nodes.advance(milliseconds: 900)
        #expect((1...2).contains(campaigningGroups.count))
        // An unanswered campaign frees its slot after a second. The metadata group takes one of the two slots, and the
        // groups that node 3 should lead spend 15 seconds on standby.
        nodes.advance(milliseconds: (CampaignTests.queues + 15) * 1_000)
        #expect(campaigningGroups.count == CampaignTests.queues)

        nodes.cut = [NodeID(1)]
        nodes[3].nodeSuspected(NodeID(1), now: nodes.now)
        nodes.advance(milliseconds: 2_000)
        #expect(nodes[2].campaigns.leaderlessGroups == 0 && nodes[3].campaigns.leaderlessGroups == 0)
    }

    @Test func queuesWithClientsCampaignBeforeIdleOnes() throws {
        nodes.fill(queues[10], messages: 1)
        loseLeaderWithoutAnswers()
        nodes.advance(milliseconds: 50)
        #expect(campaigningGroups.contains(queues[10].group))

        let waitingQueue = try #require(queues.first { !campaigningGroups.contains($0.group) })
        nodes[2].campaigns.expedite(waitingQueue.group)
        nodes.advance(milliseconds: 1)
        #expect(campaigningGroups.contains(waitingQueue.group) && campaigningGroups.count <= 4)
    }

    @Test func aStartElectsEachPreferredLeaderOnceDespiteASlowDisk() {
        let terms = queues.map { nodes[1].leader(of: $0.group).term }
        nodes.restart()
        nodes.completeDelayedReads()
        for _ in 0..<40 {
            nodes.stalled = [NodeID(1)]
            nodes.advance(milliseconds: 50)
            nodes.release(NodeID(1))
        }
        #expect(queues.allSatisfy { nodes.servingLeader(of: $0) == 1 })
        // A restarted replica skips one term.
        #expect(queues.map { nodes[1].leader(of: $0.group).term } == terms.map(\.next.next))
    }
}
