import Primitives
import Raft
import Replication
import Testing
import Topology

/// Node events reach idle replicas on first use, or in the background.
@Suite struct IdleReplicaTests {
    private let nodes: ToyNodes
    private let busy: QueueRecord
    private let idle: [QueueRecord]
    /// The queue that the background pass reaches last, after most of a second.
    private let last: QueueRecord

    /// Node 2 leads all queues.
    init() throws {
        var configuration = ShardConfiguration()
        configuration.sweepLimit = 1
        let nodes = ToyNodes.withVirtualHost(configuration)
        let idle = try (1...36).map { try nodes.queue("q\($0)", ledBy: 2) }
        let busy = try nodes.queue("busy", ledBy: 2)
        nodes.fill(busy, messages: 1)
        nodes.advance(milliseconds: 100)
        self.nodes = nodes
        self.busy = busy
        self.idle = idle
        last = idle[35]
    }

    private var servedCount: Int { idle.count { nodes.servingLeader(of: $0) != nil } }

    @Test func activeQueueElectsAtOnceAndIdleQueuesInBatches() {
        nodes.cut(NodeID(2))
        nodes.advance(milliseconds: 50)
        #expect(nodes.servingLeader(of: busy) != nil)
        #expect(servedCount == 0)
        #expect(nodes[1].progress(of: last.group)?.leader == nil)
        nodes.advance(milliseconds: 300)
        #expect((1..<idle.count).contains(servedCount))
        nodes.advance(seconds: 2)
        #expect(servedCount == idle.count)
        #expect(!nodes[1].campaigns.mayLackLeaders)
    }

    @Test func anIdleQueueElectsOnFirstUse() {
        nodes.cut(NodeID(2))
        #expect(nodes[1].idle.mayDelayElection(of: last.group))
        nodes[1].campaigns.expedite(last.group)
        nodes.advance(milliseconds: 50)
        #expect(nodes.servingLeader(of: last) != nil && servedCount == 1)
    }

    @Test func aShortFailureCausesNoElectionOfIdleQueues() {
        let terms = idle.map { nodes[1].leader(of: $0.group).term }
        nodes.cut(NodeID(2))
        nodes.advance(milliseconds: 50)
        nodes.heal(NodeID(2))
        #expect(nodes[2].readiness.lateReplicas >= idle.count)
        nodes.advance(seconds: 2)
        #expect(idle.map { nodes[1].leader(of: $0.group).term } == terms)
        #expect(servedCount == idle.count && nodes[2].readiness.lateReplicas == 0)
    }

    @Test func stalledLeaderStepsDownBeforeAcceptingCommand() {
        nodes[2].nodeStalled(for: .seconds(5), now: nodes.now)
        #expect(nodes.servingLeader(of: last) == 2)
        let client = ToyClient(last, nodes)
        client.publish("x")
        #expect(nodes.servingLeader(of: last) == nil)
        #expect(nodes.messages(in: last, on: 2) == 0)
    }

    @Test func aRestartedNodeIsReadyBeforeItsIdleQueuesButReportsThemAsLate() {
        nodes.cut(NodeID(3))
        nodes.restart(NodeID(3))
        nodes.heal(NodeID(3))
        _ = nodes[3].propose(.nodeIncarnation(NodeID(3), nodes[3].incarnation), now: nodes.now)
        nodes.advance(milliseconds: 60)
        #expect(nodes[3].readiness.serviceBlockingReason == nil)
        #expect(nodes[3].readiness.lateReplicas == idle.count)
        nodes.advance(seconds: 2)
        #expect(nodes[3].readiness.lateReplicas == 0)
    }

    @Test func idleQueuesReturnToTheirPreferredLeader() {
        nodes.cut(NodeID(2))
        nodes.advance(seconds: 2)
        nodes.restart(NodeID(2))
        nodes.heal(NodeID(2))
        nodes.advance(seconds: 14)
        #expect(idle.allSatisfy { nodes.servingLeader(of: $0) == 2 })
    }

    @Test func drainTransfersActiveQueuesAtOnceAndIdleQueuesInBatches() {
        nodes[2].at(nodes.now).balancer.handOver()
        nodes.advance(milliseconds: 10)
        #expect([1, 3].contains(nodes.servingLeader(of: busy)))
        #expect(nodes.servingLeader(of: last) == 2 && nodes[2].balancer.hasLeadershipsToHandOver)
        nodes.advance(milliseconds: 100)
        #expect(nodes[2].balancer.ledGroups == 0 && !nodes[2].balancer.hasLeadershipsToHandOver)
        #expect(servedCount == idle.count)
    }

    @Test func aClientsMessageMakesARestartedLeaderCampaignAtOnce() {
        nodes.cut(NodeID(2))
        nodes.restart(NodeID(2))
        nodes.heal(NodeID(2))
        let client = ToyClient(last, nodes)
        client.publish("x")
        nodes.onLeaderMessage = { _, _, _ in }
        nodes.advance(milliseconds: 50)
        #expect(nodes.servingLeader(of: last) != nil)
    }

    @Test func anIdleQueueExpiresAfterAFailover() throws {
        let placement = QueuePlacement.quorum(members: ToyNodes.nodes, preferredLeader: NodeID(2))
        let queue = try #require(
            nodes.declareQueue("brief", arguments: ["x-expires": .int(1_000)], placement: placement))
        nodes.advance(milliseconds: 200)
        #expect(nodes.servingLeader(of: queue) == 2)
        nodes.cut(NodeID(2))
        nodes.advance(seconds: 4)
        #expect(nodes[1].topology.isDeleted(queue.group))
    }

    @Test func allQueuesElectAfterAllNodesHaveRestarted() {
        nodes.restart()
        nodes.completeDelayedReads()
        nodes.advance(seconds: 3)
        #expect(servedCount == idle.count)
    }
}
