import Primitives
import Replication
import Testing
import Topology

/// The readiness that operators and load balancers see when a node loses its disk, its links or its leader.
@Suite struct ServiceTests {
    /// Leases need a majority of these nodes, so a node that fails while it joins must not be among them.
    @Test func aJoiningNodeCountsOnlyOnceItVotes() {
        let toys = ToyNodes.withVirtualHost()
        toys.stalled = [NodeID(4)]
        let node = toys.addNode()
        toys.advance(milliseconds: 100)
        #expect(toys[1].clusterMembers.contains(node) && toys[1].metadataVoters == ToyNodes.nodes)
        let fifth = toys.addNode()
        toys.advance(milliseconds: 3_500)
        #expect(toys[1].metadataVoters == ToyNodes.nodes + [fifth])
        toys.release(node)
        toys.advance(milliseconds: 3_500)
        #expect(toys[1].metadataVoters == ToyNodes.nodes + [node, fifth])
    }

    private static let lost = NodeID(2)
    private static let newStore = DirectoryID(high: 8, low: 2)

    /// All nodes are ready, and have one queue.
    private func makeCluster() -> ToyNodes {
        let nodes = ToyNodes()
        nodes.found()
        nodes.advance(milliseconds: 50)
        for node in ToyNodes.nodes { announce(node, nodes) }
        _ = nodes[1].propose(.putVirtualHost(VirtualHostRecord(name: "v")), now: nodes.now)
        nodes.runUntilIdle()
        nodes.declareQueue()
        nodes.advance(milliseconds: 50)
        #expect(ToyNodes.nodes.allSatisfy { nodes[$0.rawValue].readiness.serviceBlockingReason == nil })
        return nodes
    }

    /// Registers the node and its incarnation, as its broker does once the metadata group has a leader.
    private func announce(_ node: NodeID, _ nodes: ToyNodes) {
        let shard = nodes[node.rawValue]
        let record = NodeRecord(
            id: node, name: "", directoryID: shard.directoryID, peerAddress: "", clientAddress: "",
            managementAddress: "")
        _ = shard.propose(.registerNode(record), now: nodes.now)
        _ = shard.propose(.nodeIncarnation(node, shard.incarnation), now: nodes.now)
        nodes.runUntilIdle()
    }

    private func unlink(_ one: UInt16, _ other: UInt16, _ nodes: ToyNodes) {
        nodes[one].peerLinkDown(NodeID(other), now: nodes.now)
        nodes[other].peerLinkDown(NodeID(one), now: nodes.now)
        nodes.runUntilIdle()
    }

    // MARK: Rejoining

    /// An operator who replaces disks one by one relies on readiness never being reported early.
    @Test(arguments: [0, 1, 60, 300])
    func nodeThatLostItsDiskIsReadyOnlyWhenAllReplicasAreRebuilt(diskDelay: Int) {
        let nodes = makeCluster()
        for number in 1...20 { nodes.declareQueue("q\(number)") }
        let groups = nodes[1].groups
        #expect(groups.count == 22)
        nodes.loseDisk(of: ServiceTests.lost, newStore: ServiceTests.newStore)
        #expect(nodes[2].readiness.serviceBlockingReason == .metadataBehind)
        nodes.stalled.insert(ServiceTests.lost)
        nodes.heal(ServiceTests.lost)
        var isAnnounced = false
        var elapsed = 0
        while nodes[2].readiness.serviceBlockingReason != nil, elapsed < 5_000 {
            if !isAnnounced && nodes[2].topologyLeader != nil {
                isAnnounced = true
                announce(ServiceTests.lost, nodes)
            }
            if elapsed == diskDelay { nodes.release(ServiceTests.lost) }
            nodes.advance(milliseconds: 1)
            elapsed += 1
        }
        #expect(nodes[2].readiness.serviceBlockingReason == nil && elapsed >= diskDelay)
        #expect(groups.allSatisfy { nodes[2].replicaState(of: $0)?.isVoter == true })
    }

    /// A queue whose only replica was on the lost disk cannot be rebuilt.
    @Test func queueWithoutOtherReplicaIsReportedAsOrphan() throws {
        let nodes = makeCluster()
        let alone = QueuePlacement.quorum(members: [ServiceTests.lost], preferredLeader: ServiceTests.lost)
        let orphan = try #require(nodes.declareQueue("alone", placement: alone))
        nodes.advance(milliseconds: 50)
        nodes.loseDisk(of: ServiceTests.lost, newStore: ServiceTests.newStore)
        nodes.heal(ServiceTests.lost)
        nodes.advance(milliseconds: 500)
        announce(ServiceTests.lost, nodes)
        let progress = RejoinProgress(queues: 2, whole: 1, orphans: [orphan.group])
        #expect(nodes[2].readiness.serviceBlockingReason == .refilling(progress))
        #expect(nodes[1].readiness.serviceBlockingReason == nil)
        _ = nodes[1].propose(.deleteQueue(vhost: "v", name: "alone", expected: nil), now: nodes.now)
        nodes.advance(milliseconds: 2_000)
        #expect(nodes[2].readiness.serviceBlockingReason == nil)
    }

    /// The existing replicas keep the queue until the new replica has caught up.
    @Test func nodeReceivingNewReplicasStaysReady() throws {
        let nodes = makeCluster()
        let two = QueuePlacement.quorum(members: [NodeID(1), NodeID(2)], preferredLeader: NodeID(1))
        let queue = try #require(nodes.declareQueue("two", placement: two))
        nodes.advance(milliseconds: 50)
        nodes.stalled.insert(NodeID(3))
        _ = nodes[1].propose(.setQueueMembers(queue.id, ToyNodes.nodes, preferredLeader: NodeID(1)), now: nodes.now)
        nodes.advance(milliseconds: 50)
        #expect(nodes[3].replicaState(of: queue.group)?.isVoter == false)
        #expect(nodes[3].readiness.serviceBlockingReason == nil)
        nodes.release(NodeID(3))
    }

    /// The followers may have sent all their replies while the leader was still reading its log.
    @Test func aLeaderWithASlowDiskIsReadyOnceItServes() {
        let nodes = makeCluster()
        for number in 1...20 { nodes.declareQueue("q\(number)") }
        nodes.restart()
        nodes.advance(milliseconds: 5_000)
        #expect(ToyNodes.nodes.contains { nodes[$0.rawValue].readiness.lateReplicas > 0 })
        nodes.completeDelayedReads()
        nodes.advance(milliseconds: 50)
        #expect(ToyNodes.nodes.allSatisfy { nodes[$0.rawValue].readiness.lateReplicas == 0 })
    }

    // MARK: Links

    /// With a wrong address or certificate, a node's heartbeats arrive but it replicates nothing.
    @Test func nodeWithHeartbeatsButNoLinkDoesNotCountTowardsQuorum() {
        let nodes = makeCluster()
        let groups = nodes[1].groups
        #expect(ToyNodes.nodes.allSatisfy { nodes[$0.rawValue].readiness.groupsThatNeedThisNode.isEmpty })
        unlink(1, 3, nodes)
        #expect(nodes[1].isUp(NodeID(3)) && nodes[1].readiness.groupsThatNeedThisNode == groups)
        // Node 2 reaches both other nodes, which do not reach each other.
        #expect(nodes[2].readiness.groupsThatNeedThisNode.isEmpty)
        let apart = [NodeID(1): Set([NodeID(3)]), NodeID(3): Set([NodeID(1)])]
        #expect(nodes[2].readiness.groupsThatNeedThisNode(apart: apart) == groups)
    }

    @Test func neverLinkedNodeDoesNotCountTowardsQuorum() {
        let nodes = ToyNodes()
        nodes.found(without: NodeID(3))
        nodes[1].nodeUp(NodeID(3), Incarnation(1), now: nodes.now)
        #expect(nodes[1].readiness.groupsThatNeedThisNode == [.topology])
    }

    @Test func aNodeWithoutLinksIsNotReady() {
        let nodes = makeCluster()
        unlink(1, 2, nodes)
        #expect(nodes[1].readiness.serviceBlockingReason == nil)
        unlink(1, 3, nodes)
        #expect(nodes[1].readiness.serviceBlockingReason == .cutOff)
        #expect(nodes[2].readiness.serviceBlockingReason == .noMetadataLeader)
        #expect(ServiceBlockingReason.cutOff.isTransient && ServiceBlockingReason.noMetadataLeader.isTransient)
        #expect(!ServiceBlockingReason.metadataBehind.isTransient && !ServiceBlockingReason.notTakenIn.isTransient)
    }
}
