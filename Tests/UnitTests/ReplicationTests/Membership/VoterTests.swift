import LogStore
import PeerLink
import Primitives
import Replication
import Testing
import Topology

/// Shards of which only some vote on the metadata.
@Suite struct VoterTests {
    /// Three voters and a learner.
    private func cluster() -> ToyNodes {
        var configuration = ShardConfiguration()
        configuration.voterReplacementDelay = .seconds(1)
        let nodes = ToyNodes.registered(configuration)
        _ = nodes.addNode()
        nodes.advance(milliseconds: 300)
        return nodes
    }

    @Test func learnerIsReadyAndReplacesLostLeaderAsVoter() {
        let nodes = cluster()
        _ = nodes[4].propose(.nodeIncarnation(NodeID(4), nodes[4].incarnation), now: nodes.now)
        nodes.advance(milliseconds: 100)
        #expect(nodes[4].chosenVoters == ToyNodes.nodes)
        #expect(nodes[4].readiness.serviceBlockingReason == nil)
        nodes.cut(NodeID(1))
        nodes.advance(milliseconds: 500)
        #expect(nodes[4].readiness.serviceBlockingReason == nil)
        nodes.advance(milliseconds: 7_500)
        #expect(nodes[4].metadataVoters.map(\.rawValue) == [2, 3, 4])
    }

    @Test func aRestartedNodeKnowsTheJoinedNodesWithoutALeader() {
        let nodes = cluster()
        nodes.advance(milliseconds: 2_000)
        nodes.cut(NodeID(2))
        nodes.restart(NodeID(2))
        #expect(nodes[2].topology.node(NodeID(4)) != nil && nodes[2].peerNodes.contains(NodeID(4)))
    }

    @Test func noNodeIsAdmittedBelowTheFloor() {
        let nodes = ToyNodes(ShardConfiguration())
        nodes.stalled = Set(ToyNodes.nodes)
        nodes.found()
        #expect(nodes[1].admissionBlockingReason != nil)
        for node in ToyNodes.nodes { nodes.release(node) }
        nodes.advance(milliseconds: 300)
        #expect(nodes[1].admissionBlockingReason == nil)
    }

    @Test func aRolledBackNodeKeepsTheDataThatAQueueElsewhereNeeds() throws {
        let nodes = cluster()
        let members = [NodeID(3), NodeID(4), nodes.addNode()]
        nodes.advance(milliseconds: 300)
        _ = nodes[1].propose(.putVirtualHost(VirtualHostRecord(name: "v")), now: nodes.now)
        nodes.declareQueue(placement: .quorum(members: members, preferredLeader: NodeID(3)))
        nodes.advance(milliseconds: 100)
        var process = PeerIdentity(
            node: NodeID(4), directoryID: ToyNodes.directoryID(NodeID(4)), incarnation: Incarnation(1))
        nodes[1].rollbacks.heard(process, frame: 500)
        process.incarnation = Incarnation(2)
        let positionAtStartup = StartupLogPosition(incarnation: Incarnation(1), frame: 1)
        #expect(nodes[1].rollbacks.verdict(on: process, positionAtStartup: positionAtStartup) == .awaitsStartHistories)
        nodes[1].rollbacks.noteRollback(process)
        _ = nodes[1].propose(.nodeIncarnation(NodeID(1), nodes[1].incarnation), now: nodes.now)
        #expect(
            nodes[1].rollbacks.verdict(on: process, positionAtStartup: positionAtStartup) == .isRolledBackButNeeded,
            "the metadata is not current")
        nodes.advance(milliseconds: 20)
        #expect(nodes[1].rollbacks.verdict(on: process, positionAtStartup: positionAtStartup) == .isReplaceable)
        nodes.cut(NodeID(5))
        #expect(nodes[1].rollbacks.verdict(on: process, positionAtStartup: positionAtStartup) == .isRolledBackButNeeded)
        // Added replicas have no data yet.
        nodes.cut(NodeID(4))
        let grown = [NodeID(2)] + members + [nodes.addNode()]
        let queue = try #require(nodes[1].topology.queue("q", vhost: "v"))
        _ = nodes[1].propose(.setQueueMembers(queue.id, grown, preferredLeader: NodeID(3)), now: nodes.now)
        nodes.advance(milliseconds: 100)
        try #require(nodes[1].topology.queue(group: queue.group)?.members == grown)
        #expect(nodes[1].rollbacks.verdict(on: process, positionAtStartup: positionAtStartup) == .isRolledBackButNeeded)
    }

    @Test func twoCorrectPeersOverrideWrongClockWithoutMajority() {
        var clock = ClusterClock()
        clock.size = 9
        let right = WallTime(milliseconds: 1_000_000)
        clock.record(WallTime(milliseconds: 9_000_000), at: .zero)
        for node in UInt16(2)...3 { clock.record(right, of: NodeID(node), sequence: 1, at: .zero) }
        #expect(clock[.zero] == right && !clock.isKnown)
    }

    @Test func aLearnerWithAnUncommittedPromotionLeavesTheElectionToTheVoters() throws {
        let nodes = cluster()
        let learner = nodes.addNode()
        nodes.advance(milliseconds: 2_500)
        // Nodes 2 and 3 miss the promotion of node 4.
        nodes.cut = [NodeID(2), NodeID(3)]
        nodes.advance(milliseconds: 800)
        nodes.cut = Set(nodes.shards.map(\.node))
        let group = try #require(nodes.recovered(of: learner).first)
        let losses = GroupLosses(group, directoryID: ToyNodes.directoryID(learner), lost: [NodeID(1), NodeID(4)])
        let record = LogRecord.configuration(group: group.group, try #require(losses?.metadata).encoded())
        nodes.records[learner]?.append(record)
        for node in [NodeID(2), NodeID(3), learner] { nodes.restart(node) }
        for voter in [NodeID(2), NodeID(3)] { nodes.link(voter, learner) }
        nodes.advance(milliseconds: 1_000)
        #expect(nodes[5].topologyLeader == nil)
        nodes.link(NodeID(2), NodeID(3))
        nodes.advance(milliseconds: 1_000)
        #expect(nodes[5].topologyLeader == NodeID(2) || nodes[5].topologyLeader == NodeID(3))
    }

    @Test(arguments: [false, true])
    func theLongestLogSurvivesALostMajority(isLearnerAhead: Bool) throws {
        let nodes = cluster()
        if isLearnerAhead { nodes.cut(NodeID(3)) }
        _ = nodes[1].propose(.putVirtualHost(VirtualHostRecord(name: "late")), now: nodes.now)
        nodes.advance(milliseconds: 100)
        nodes.cut = Set(nodes.shards.map(\.node))
        for node in [NodeID(3), NodeID(4)] {
            let group = try #require(nodes.recovered(of: node).first)
            let losses = GroupLosses(group, directoryID: ToyNodes.directoryID(node), lost: [NodeID(1), NodeID(2)])
            let record = LogRecord.configuration(group: group.group, try #require(losses?.metadata).encoded())
            nodes.records[node]?.append(record)
            nodes.restart(node)
        }
        nodes.advance(milliseconds: 300)
        #expect(nodes[3].topologyLeader == nil && nodes[4].topologyLeader == nil)
        nodes[3].addPeer(NodeID(4))
        nodes.link(NodeID(3), NodeID(4))
        nodes.advance(milliseconds: 1_500)
        for node in UInt16(3)...4 {
            #expect(nodes[node].topologyLeader == NodeID(isLearnerAhead ? 4 : 3))
            #expect(nodes[node].topology.virtualHost("late") != nil)
        }
    }
}
