import Primitives
import Testing
import Topology

/// Placement of queue replicas and leaders across nodes.
@Suite struct SpreadTests {
    private func harness(queues: Int, on members: [UInt16], leader: UInt16) -> Harness {
        var harness = Harness.bootstrapped()
        harness.apply(.raiseFeatureLevel(.newest))
        for number in 0..<queues {
            let placement = QueuePlacement.quorum(members: members.map { NodeID($0) }, preferredLeader: NodeID(leader))
            _ = harness.apply(
                .declareQueue(
                    QueueDeclaration(
                        vhost: "/", name: "q\(number)", durable: true, autoDelete: false, placement: placement)))
        }
        return harness
    }

    /// Rebalances, and returns the number of moves and of each node's replicas and preferred leaderships.
    private func spread(
        _ harness: inout Harness, over nodes: [UInt16], down: [UInt16] = []
    ) -> (moves: Int, replicaCounts: [Int], leads: [Int]) {
        let eligible = EligibleNodes(
            live: nodes.filter { !down.contains($0) }.map { NodeID($0) }, down: down.map { NodeID($0) })
        var spread = QueueRebalancer(harness.topology.queues, over: eligible)
        let moves = spread.moves()
        for move in moves {
            let command = TopologyCommand.setQueueMembers(
                move.queue, move.members, preferredLeader: move.preferredLeader)
            guard case .queue(let record, created: false) = harness.apply(command) else {
                Issue.record("refused: \(move)")
                continue
            }
            #expect(record.members == move.members && record.preferredLeader == move.preferredLeader)
        }
        let queues = harness.topology.queues
        return (
            moves.count, nodes.map { node in queues.count { $0.members.contains(NodeID(node)) } },
            nodes.map { node in queues.count { $0.preferredLeader == NodeID(node) } }
        )
    }

    @Test func newNodesGetAnEqualNumberOfReplicas() {
        var harness = harness(queues: 100, on: [1, 2, 3], leader: 1)
        let (_, replicaCounts, leads) = spread(&harness, over: [1, 2, 3, 4, 5])
        #expect(replicaCounts == [60, 60, 60, 60, 60])
        #expect(leads.allSatisfy { (19...21).contains($0) }, "\(leads)")
        #expect(spread(&harness, over: [1, 2, 3, 4, 5]).moves == 0)
    }

    @Test func replicasMoveOffARemovedNode() {
        var harness = harness(queues: 10, on: [1, 2, 3], leader: 1)
        let (moves, replicaCounts, _) = spread(&harness, over: [2, 3, 4])
        #expect(moves == 10 && replicaCounts == [10, 10, 10])
        let few = spread(&harness, over: [2, 3])
        #expect(few.replicaCounts == [10, 10] && harness.topology.queues.allSatisfy { $0.members.count == 2 })
    }

    /// The node may come back soon.
    @Test func downNodeKeepsItsReplicas() {
        var harness = harness(queues: 12, on: [1, 2, 3], leader: 3)
        #expect(spread(&harness, over: [1, 2, 3], down: [3]).replicaCounts == [12, 12, 12])
        // The replicas and leaderships of a removed node move only to nodes that are up.
        let left = spread(&harness, over: [2, 3, 4, 5], down: [3, 5])
        #expect(left.replicaCounts == [12, 12, 12, 0] && left.leads[3] == 0)
        // A node that is down gets no additional replicas.
        harness = self.harness(queues: 12, on: [1, 2], leader: 1)
        #expect(spread(&harness, over: [1, 2, 3], down: [3]).moves == 6)
        #expect(harness.topology.queues.allSatisfy { $0.members == [NodeID(1), NodeID(2)] })
    }

    @Test func underReplicatedQueuesGrowToTheirTargetSize() {
        let harness = harness(queues: 6, on: [1, 2], leader: 1)
        func spread(over nodes: [NodeID]) -> (sizes: Set<Int>, short: Int) {
            var spread = QueueRebalancer(harness.topology.queues, over: EligibleNodes(live: nodes)) { _ in 3 }
            return (Set(spread.moves().map(\.members.count)), spread.underReplicatedCount)
        }
        #expect(spread(over: [NodeID(1), NodeID(2)]).short == 6)
        #expect(spread(over: [1, 2, 3, 4].map { NodeID($0) }) == (sizes: [3], short: 0))
    }

    @Test func transientQueuesAreNotMoved() {
        var harness = Harness.bootstrapped()
        _ = harness.apply(
            .declareQueue(
                QueueDeclaration(
                    vhost: "/", name: "t", durable: false, autoDelete: true,
                    placement: .transient(owner: NodeID(1), incarnation: Incarnation(1), connection: nil))))
        var spread = QueueRebalancer(harness.topology.queues, over: EligibleNodes(live: [NodeID(2)]))
        #expect(spread.moves().isEmpty)
    }

    @Test func aNewReplicaCountsOnlyOnceItHasTheData() throws {
        var harness = harness(queues: 1, on: [1, 2, 3], leader: 1)
        harness.apply(.raiseFeatureLevel(.newest))
        let id = try #require(harness.topology.queues.first?.id)
        func holders() -> [UInt16]? { harness.topology.queues.first?.holders.map(\.rawValue) }
        harness.apply(.setQueueMembers(id, [NodeID(1), NodeID(2), NodeID(4)], preferredLeader: NodeID(2)))
        let revision = try #require(harness.topology.queues.first?.membershipRevision)
        #expect(holders() == [1, 2, 3])
        harness.apply(.releaseLeavingMembers(id, revision: revision))
        #expect(try holders() == [1, 2] && harness.restored().queues == harness.topology.queues)
        harness.apply(.queueMembersSettled(id, revision: revision))
        #expect(holders() == [1, 2, 4])
    }

    @Test func leavingMembersAreTrackedByRevision() throws {
        var harness = harness(queues: 1, on: [1, 2, 3], leader: 1)
        let id = try #require(harness.topology.queues.first?.id)
        let moved = [NodeID(2), NodeID(3), NodeID(4)]
        _ = harness.apply(.setQueueMembers(id, moved, preferredLeader: NodeID(2)))
        let first = try #require(harness.topology.queues.first?.membershipRevision)
        _ = harness.apply(.setQueueMembers(id, [NodeID(1), NodeID(2)], preferredLeader: NodeID(2)))
        #expect(harness.apply(.queueMembersSettled(id, revision: first)) == .stale)
        let queue = try #require(harness.topology.queues.first)
        #expect(
            queue.membership?.leaving == [NodeID(3), NodeID(4)] && queue.replicas.map(\.node.rawValue) == [1, 2, 3, 4])
        #expect(harness.apply(.queueMembersSettled(id, revision: queue.membershipRevision)) == .done)
        let settled = try #require(harness.topology.queues.first)
        #expect(settled.replicas.map(\.node) == settled.members && settled.replica(on: NodeID(1))?.since == 0)
        // A snapshot preserves the result.
        let restored = try harness.restored()
        #expect(restored.queues == [settled] && restored.stateHash() == harness.topology.stateHash())
    }

    @Test func removedNodeCanRejoinOnlyWithANewDataDirectory() throws {
        var harness = Harness.bootstrapped()
        harness.apply(.raiseFeatureLevel(.newest))
        func record(_ node: UInt16, _ directoryID: UInt64) -> NodeRecord {
            NodeRecord(
                id: NodeID(node), name: "n\(node)", directoryID: DirectoryID(high: 1, low: directoryID),
                peerAddress: "",
                clientAddress: "", managementAddress: "")
        }
        #expect(harness.apply(.admitNode(record(1, 1))) == .done && harness.apply(.admitNode(record(2, 2))) == .done)
        #expect(harness.apply(.forgetNode(NodeID(2), DirectoryID(high: 1, low: 9))) == .stale)
        #expect(harness.changes(.forgetNode(NodeID(2), DirectoryID(high: 1, low: 2))) == [.nodeForgotten(NodeID(2))])
        #expect(harness.topology.isForgotten(NodeID(2)) && harness.topology.directoryID(of: NodeID(2)) == nil)
        #expect(harness.topology.members == [NodeID(1)])
        for command in [TopologyCommand.admitNode(record(2, 2)), .registerNode(record(2, 2))] {
            guard case .invalid = harness.apply(command) else {
                Issue.record("a forgotten store came back")
                return
            }
        }
        #expect(harness.changes(.admitNode(record(2, 3))) == [.nodeRegistered(record(2, 3))])
        #expect(harness.topology.directoryID(of: NodeID(2)) == DirectoryID(high: 1, low: 3))
        #expect(harness.topology.isRetired(DirectoryID(high: 1, low: 2), of: NodeID(2)))
    }
}
