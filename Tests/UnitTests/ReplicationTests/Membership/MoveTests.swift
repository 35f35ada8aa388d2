import Primitives
import Raft
import Replication
import Testing
import Topology

/// Moving queues between nodes, and adding and removing nodes.
@Suite struct MoveTests {
    private static let stay = [NodeID(1), NodeID(2), NodeID(3)]
    private static let move = [NodeID(2), NodeID(3), NodeID(4)]

    /// Four nodes, and a queue on the first three.
    private func cluster() throws -> (nodes: ToyNodes, queue: GroupID) {
        let nodes = ToyNodes()
        nodes.found()
        nodes.advance(milliseconds: 50)
        for node in ToyNodes.nodes {
            propose(
                .registerNode(
                    NodeRecord(
                        id: node, name: "", directoryID: ToyNodes.directoryID(node), peerAddress: "", clientAddress: "",
                        managementAddress: "")), nodes)
        }
        propose(.putVirtualHost(VirtualHostRecord(name: "/")), nodes)
        #expect(nodes.addNode() == NodeID(4))
        nodes.advance(milliseconds: 300)
        let queue = try #require(nodes.declareQueue(vhost: "/")?.group)
        nodes.advance(milliseconds: 50)
        return (nodes, queue)
    }

    private func propose(_ command: TopologyCommand, _ nodes: ToyNodes) {
        _ = nodes[2].propose(command, now: nodes.now)
        nodes.runUntilIdle()
    }

    private func move(_ queue: GroupID, to members: [NodeID], leader: NodeID, _ nodes: ToyNodes) {
        propose(.setQueueMembers(queue.rawValue, members, preferredLeader: leader), nodes)
        nodes.advance(milliseconds: 500)
    }

    /// The queue has its replicas on these nodes and on no others, all of them voters, and one of them serves.
    private func expect(_ queue: GroupID, on members: [NodeID], _ nodes: ToyNodes, line: Int = #line) {
        let location = SourceLocation(fileID: #fileID, filePath: #filePath, line: line, column: 1)
        let holders = nodes.shards.filter { $0.replicaState(of: queue) != nil }.map(\.node)
        #expect(holders == members, sourceLocation: location)
        for node in members {
            let descriptor = nodes[node.rawValue].inspector.configurations(of: queue).last?.descriptor
            #expect(descriptor?.members.map(\.node) == members, sourceLocation: location)
            #expect(descriptor?.members.allSatisfy { $0.role == .voter } == true, sourceLocation: location)
        }
        #expect(
            members.count { nodes[$0.rawValue].replicaState(of: queue)?.isServing == true } == 1,
            sourceLocation: location)
        #expect(nodes[2].topology.queue(group: queue)?.membership?.leaving == [], sourceLocation: location)
    }

    private func leader(of queue: GroupID, _ nodes: ToyNodes) -> NodeID? {
        nodes.shards.first { $0.replicaState(of: queue)?.isServing == true }?.node
    }

    @Test func aNodeThatJoinsHasTheMetadata() throws {
        let (nodes, _) = try cluster()
        for node in UInt16(1)...4 {
            #expect(nodes[node].clusterMembers.map(\.rawValue) == [1, 2, 3, 4])
            #expect(nodes.topology(of: node)?.isVoter == (node < 4))
            #expect(nodes[node].topology.stateHash() == nodes[1].topology.stateHash())
        }
    }

    /// The leader is on the node that the queue leaves, so that replica is removed last.
    @Test func queueMovesOffItsLeaderNode() throws {
        let (nodes, queue) = try cluster()
        #expect(leader(of: queue, nodes) == NodeID(1))
        move(queue, to: MoveTests.move, leader: NodeID(4), nodes)
        expect(queue, on: MoveTests.move, nodes)
        #expect(leader(of: queue, nodes) == NodeID(4))
        #expect(nodes.events[NodeID(1)]?.contains(.replicaRemoved(queue)) == true)
    }

    /// The new replica does not know the votes of the node's earlier replica, so it must join as a new member.
    @Test func aQueueMovesBack() throws {
        let (nodes, queue) = try cluster()
        for _ in 1...3 {
            move(queue, to: MoveTests.move, leader: NodeID(2), nodes)
            expect(queue, on: MoveTests.move, nodes)
            move(queue, to: MoveTests.stay, leader: NodeID(1), nodes)
            expect(queue, on: MoveTests.stay, nodes)
            #expect(leader(of: queue, nodes) == NodeID(1))
        }
        nodes.cut(NodeID(3))
        nodes.advance(milliseconds: 500)
        #expect(leader(of: queue, nodes) != nil)
    }

    /// The old replica is kept until the new one exists.
    @Test func moveWaitsForUnreachableTargetNode() throws {
        let (nodes, queue) = try cluster()
        nodes.cut(NodeID(4))
        move(queue, to: MoveTests.move, leader: NodeID(2), nodes)
        #expect(nodes[1].replicaState(of: queue)?.isVoter == true)
        #expect(nodes[2].topology.queue(group: queue)?.membership?.leaving == [NodeID(1)])
        nodes.heal(NodeID(4))
        nodes.advance(milliseconds: 1_000)
        expect(queue, on: MoveTests.move, nodes)
    }

    @Test func changingOnlyPreferredLeaderKeepsMembers() throws {
        let (nodes, queue) = try cluster()
        move(queue, to: MoveTests.stay, leader: NodeID(3), nodes)
        expect(queue, on: MoveTests.stay, nodes)
        #expect(leader(of: queue, nodes) == NodeID(3))
        #expect(nodes[1].inspector.configurations(of: queue).last?.descriptor.revision ?? 0 > 0)
    }

    @Test func nodeCanBeForgottenOnlyWithoutReplicas() throws {
        let (nodes, queue) = try cluster()
        propose(.forgetNode(NodeID(1), ToyNodes.directoryID(NodeID(1))), nodes)
        #expect(nodes.applied[NodeID(2)]?.last?.outcome == .invalid("node 1 still has replicas of 1 queues"))
        move(queue, to: MoveTests.move, leader: NodeID(2), nodes)
        propose(.forgetNode(NodeID(1), ToyNodes.directoryID(NodeID(1))), nodes)
        nodes.advance(milliseconds: 500)
        for node in UInt16(2)...4 {
            #expect(nodes[node].clusterMembers == MoveTests.move && nodes[node].peerNodes.count == 2)
            let members = nodes[node].inspector.configurations(of: .topology).last?.descriptor.members.map(\.node)
            #expect(members == MoveTests.move)
        }
        #expect(nodes[2].topology.isRetired(ToyNodes.directoryID(NodeID(1)), of: NodeID(1)))
        expect(queue, on: MoveTests.move, nodes)
    }

    @Test func aNodeThatIsForgottenAndAdmittedAgainNeedsNewConnections() throws {
        let (nodes, queue) = try cluster()
        move(queue, to: MoveTests.move, leader: NodeID(2), nodes)
        #expect(nodes[3].takeKeptPeers() == [NodeID(1), NodeID(2), NodeID(4)])
        propose(.forgetNode(NodeID(1), ToyNodes.directoryID(NodeID(1))), nodes)
        nodes.advance(milliseconds: 500)
        let record = NodeRecord(
            id: NodeID(1), name: "", directoryID: DirectoryID(high: 8, low: 1), peerAddress: "", clientAddress: "",
            managementAddress: "")
        propose(.admitNode(record), nodes)
        nodes.advance(milliseconds: 50)
        #expect(nodes[3].peerNodes == [NodeID(1), NodeID(2), NodeID(4)] && !nodes[3].isLinked(NodeID(1)))
        #expect(nodes[3].takeKeptPeers() == [NodeID(2), NodeID(4)])
        #expect(nodes[3].takeKeptPeers() == nil)
    }

    @Test func aNodeThatWasCutOffGetsItsLeadershipBackAfterHalfAMinute() throws {
        let (nodes, queue) = try cluster()
        nodes.cut(NodeID(1))
        nodes.advance(milliseconds: 500)
        #expect(leader(of: queue, nodes) != NodeID(1))
        nodes.heal(NodeID(1))
        nodes.advance(milliseconds: 25_000)
        #expect(leader(of: queue, nodes) != NodeID(1))
        nodes.advance(milliseconds: 6_000)
        #expect(leader(of: queue, nodes) == NodeID(1))
    }
}
