import LogStore
import NodeTypes
import PeerLink
import Primitives
import Replication
import Testing
import Topology

/// Which nodes a large cluster waits for, and how it stores the start histories of all nodes.
@Suite struct ManyNodesTests {
    private func nineNodes() -> ToyNodes {
        let nodes = ToyNodes.registered()
        for number in UInt16(4)...9 {
            let node = nodes.addNode()
            nodes.advance(milliseconds: 200)
            // The new node knows its later peers only now that it has the metadata.
            for other in 4..<number { nodes.link(node, NodeID(other)) }
        }
        return nodes
    }

    private func directoryID(_ number: UInt16) -> DirectoryID { ToyNodes.directoryID(NodeID(number)) }

    private func start(_ number: UInt32) -> NodeStart {
        NodeStart(
            incarnation: Incarnation(number), nonce: number,
            positionAtStartup: StartupLogPosition(incarnation: Incarnation(number - 1), frame: 1))
    }

    private func startHistories(count: UInt16) -> StartHistories {
        var result = StartHistories()
        for number in 1...count { result.add(start(UInt32(number)), on: directoryID(number)) }
        return result
    }

    /// The four nodes without a vote.
    private func learners(of nodes: ToyNodes) throws -> [NodeID] {
        let result = nodes.shards.map(\.node).filter { !nodes[1].metadataVoters.contains($0) }
        try #require(result.count >= 4)
        return Array(result.suffix(4))
    }

    private func announce(_ node: NodeID, in nodes: ToyNodes) {
        let shard = nodes[node.rawValue]
        _ = shard.propose(.nodeIncarnation(node, shard.incarnation), now: nodes.now)
        nodes.advance(milliseconds: 100)
    }

    private func declare(_ placement: QueuePlacement, in nodes: ToyNodes) throws -> QueueRecord {
        _ = nodes[1].propose(.putVirtualHost(VirtualHostRecord(name: "v")), now: nodes.now)
        let queue = try #require(nodes.declareQueue(placement: placement))
        nodes.advance(milliseconds: 100)
        return queue
    }

    @Test func aNodeThatMissedOneChangeIsAwaitedForTheNext() {
        let nodes = nineNodes()
        announce(NodeID(9), in: nodes)
        nodes.cut = [NodeID(9)]
        for _ in 0..<2 {
            let request = nodes[2].at(nodes.now).metadataQueries.awaitFollowers()
            nodes.advance(milliseconds: 1_100)
            #expect(nodes.metadataAnswers[request] == false)
        }
    }

    @Test func copiedDirectoryWaitsEvenForNodeWithoutSharedQueue() throws {
        let nodes = nineNodes()
        let others = try learners(of: nodes)
        let copy = nodes[others[0].rawValue]
        nodes.cut(copy.node)
        copy.verifier.begin()
        for peer in copy.peerNodes where peer != others[1] { nodes.link(copy.node, peer) }
        #expect(copy.verifier.missing == [others[1]])
        nodes.link(copy.node, others[1])
        #expect(!copy.trust.awaitsVerification)
    }

    @Test func copiedDirectoryWaitsForNodeAdmittedAfterCopy() throws {
        let nodes = nineNodes()
        let others = try learners(of: nodes)
        let copy = nodes[others[0].rawValue]
        nodes.cut(copy.node)
        let newcomer = nodes.addNode()
        nodes.advance(milliseconds: 600)
        nodes.cut(newcomer)
        try #require(!copy.peerNodes.contains(newcomer))
        copy.verifier.begin()
        for peer in copy.peerNodes { nodes.link(copy.node, peer) }
        #expect(copy.verifier.missing == [newcomer])
        copy.addPeer(newcomer)
        nodes.link(copy.node, newcomer)
        #expect(!copy.trust.awaitsVerification)
    }

    @Test(arguments: [false, true])
    func onlySlowVoterDelaysDeletingQueuesOfCrashedNode(isVoter: Bool) throws {
        let nodes = nineNodes()
        let others = try learners(of: nodes)
        let owner = others[0]
        announce(owner, in: nodes)
        let queue = try declare(.transient(owner: owner, incarnation: Incarnation(1), connection: nil), in: nodes)
        nodes.cut(owner)
        nodes.cut.insert(isVoter ? NodeID(3) : others[1])
        nodes[1].nodeSuspected(owner, .linkReset, now: nodes.now)
        nodes.advance(milliseconds: 200)
        #expect((nodes[1].topology.queue(group: queue.group) != nil) == isVoter)
        nodes.advance(milliseconds: 300)
        #expect(nodes[1].topology.queue(group: queue.group) == nil)
    }

    @Test(arguments: [false, true])
    func aSurvivorWaitsForAnAbsentNodeOnlyIfItHasAReplica(hasReplica: Bool) throws {
        let nodes = nineNodes()
        let others = try learners(of: nodes)
        let (survivor, leader, members) = (others[0], others[1], Array(others.prefix(3)))
        let queue = try declare(.quorum(members: members, preferredLeader: leader), in: nodes)
        nodes.cut(survivor)
        if hasReplica {
            _ = nodes[1].propose(.setQueueMembers(queue.id, others, preferredLeader: leader), now: nodes.now)
        }
        nodes.advance(milliseconds: 300)
        for node in others.dropFirst() { nodes.cut(node) }
        // The fourth replica is now leaving, so the metadata names the members that the survivor knows.
        _ = nodes[1].propose(.setQueueMembers(queue.id, members, preferredLeader: leader), now: nodes.now)
        let group = try #require(nodes.recovered(of: survivor).first { $0.group == queue.group })
        let losses = GroupLosses(group, directoryID: ToyNodes.directoryID(survivor), lost: Set(members.dropFirst()))
        nodes.records[survivor]?.append(.configuration(group: queue.group, try #require(losses?.metadata).encoded()))
        nodes.restart(survivor)
        for node in nodes.shards.map(\.node) where !others.contains(node) { nodes.link(survivor, node) }
        announce(survivor, in: nodes)
        nodes.advance(milliseconds: 1_500)
        #expect(nodes.servingLeader(of: queue) == (hasReplica ? nil : survivor.rawValue))
    }

    @Test func limitingStartHistoriesKeepsDirectoriesInUse() {
        let limitedHistories = startHistories(count: 100).limited(
            to: StartHistories.directoryLimit, keeping: [directoryID(1)])
        #expect(limitedHistories.directoryCount == StartHistories.directoryLimit)
        #expect(!limitedHistories[directoryID(1)].isEmpty && limitedHistories[directoryID(2)].isEmpty)
        var metadata = ReplicaMetadata(.none)
        metadata.startHistories = limitedHistories
        #expect((try? ReplicaMetadata(decoding: metadata.encoded())) == metadata)
    }

    @Test func historyDeltaOmitsOnlyFramesThatPeerAlreadyKnows() {
        let sharedHistories = startHistories(count: 31)
        var known = sharedHistories
        for number in UInt16(2)...4 {
            let process = PeerIdentity(
                node: NodeID(number), directoryID: directoryID(number), incarnation: Incarnation(UInt32(number)))
            _ = known.raise(frame: 9, of: process)
        }
        known.add(start(6), on: directoryID(5))
        // The peer hears node 2, not node 3, and a later process of node 4.
        let heard = [directoryID(2): Incarnation(2), directoryID(4): Incarnation(5), directoryID(5): Incarnation(6)]
        let news = known.changes(since: sharedHistories, including: [directoryID(1)], heard: heard)
        let listed = (UInt16(1)...31).filter { !news[directoryID($0)].isEmpty }
        #expect(listed == [1, 3, 4, 5])
        #expect(news[directoryID(5)].count == 2)
    }
}
