import LogStore
import Primitives
import Raft
import Replication
import Testing
import Topology

/// Forced recovery after the permanent loss of a group's majority.
@Suite struct GroupLossesTests {
    private static let queue = GroupID(1_000)

    private static func members(_ count: Int) -> [GroupDescriptor.Member] {
        (1...count).map { .init(node: NodeID(UInt16($0)), directoryID: ToyNodes.directoryID(NodeID(UInt16($0)))) }
    }

    private static func group(_ group: GroupID, of count: Int) -> RecoveredGroup {
        RecoveredGroup(
            group: group, term: Term(4), vote: NodeID(2),
            created: GroupDescriptor(members: members(count), preferredLeader: NodeID(2)).encoded(),
            configuration: nil, snapshot: nil, entries: [])
    }

    private static func losses(_ group: RecoveredGroup, on node: UInt16, _ lost: Set<NodeID>) -> GroupLosses? {
        GroupLosses(group, directoryID: ToyNodes.directoryID(NodeID(node)), lost: lost)
    }

    /// Returns the groups in a node's data directory after the `lost` nodes have been declared lost.
    private static func withLosses(_ node: UInt16, of count: Int, _ lost: Set<NodeID>) throws -> [RecoveredGroup] {
        try [GroupID.topology, queue].map { id in
            var group = group(id, of: count)
            let losses = try #require(GroupLossesTests.losses(group, on: node, lost))
            #expect(losses.group == id && losses.quorumState == .needsRecovery)
            group.configuration = try #require(losses.metadata).encoded()
            return group
        }
    }

    private static func nodes(_ numbers: ClosedRange<UInt16>) -> Set<NodeID> { Set(numbers.map { NodeID($0) }) }

    // MARK: Quorum after the losses

    @Test(
        arguments: [
            (3, 2...3, 1, 0), (5, 3...5, 2, 1), (5, 2...5, 1, 0), (7, 4...7, 3, 2), (4, 3...4, 2, 1), (2, 2...2, 1, 0),
        ] as [(Int, ClosedRange<UInt16>, Int, Int)])
    func survivorsFormBareMajority(count: Int, lost: ClosedRange<UInt16>, survivors: Int, counted: Int) throws {
        let descriptor = GroupDescriptor(members: GroupLossesTests.members(count), preferredLeader: NodeID(1))
        let losses = try #require(descriptor.losses(of: GroupLossesTests.nodes(lost)))
        #expect(losses.map(\.node) == lost.map { NodeID($0) })
        #expect(losses.count { $0.role == .voter } == counted)
        let voters = descriptor.after(losses).members.count { $0.role == .voter }
        #expect(voters == survivors + counted && voters / 2 + 1 == survivors)
    }

    @Test func groupWithSurvivingMajorityIsUnchanged() throws {
        let group = GroupLossesTests.group(.topology, of: 5)
        let losses = try #require(GroupLossesTests.losses(group, on: 1, GroupLossesTests.nodes(4...5)))
        #expect(losses.quorumState == .keepsQuorum && losses.metadata == nil)
        #expect(losses.members.count == 5 && losses.survivors.count == 3)
        // The result is nil on a lost node itself, and for lost nodes that are not members.
        #expect(GroupLossesTests.losses(group, on: 4, GroupLossesTests.nodes(4...5)) == nil)
        #expect(GroupLossesTests.losses(group, on: 1, GroupLossesTests.nodes(8...9)) == nil)
    }

    @Test func damagedLogIsReported() throws {
        var group = GroupLossesTests.group(.topology, of: 3)
        group.mayVote = false
        group.mayLead = false
        let lost = GroupLossesTests.nodes(2...3)
        #expect(GroupLossesTests.losses(group, on: 1, lost)?.quorumState == .isDamaged)
        group = GroupLossesTests.group(.topology, of: 3)
        group.configuration = Bytes()
        #expect(GroupLossesTests.losses(group, on: 1, lost)?.quorumState == .isDamaged)
    }

    /// The record is stored on disk, so these bytes must never change.
    @Test func lossRecordFormatIsFrozen() throws {
        var metadata = ReplicaMetadata(.none)
        metadata.losses = [.init(node: NodeID(3), directoryID: DirectoryID(high: 1, low: 2), role: .learner)]
        let bytes = metadata.encoded()
        let tail: [UInt8] = [1, 3, 0, 1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 2]
        #expect(bytes.toArray() == [4] + [UInt8](repeating: 0, count: 18) + tail)
        #expect(try ReplicaMetadata(decoding: bytes) == metadata)
        for count in 0..<bytes.count {
            #expect(throws: DecodingFailure.self) { try ReplicaMetadata(decoding: bytes[0..<count]) }
        }
    }

    /// If a supposed survivor never returns, the operator can declare it lost too.
    @Test func moreNodesCanBeDeclaredLostLater() throws {
        var group = GroupLossesTests.group(.topology, of: 3)
        let lost = GroupLossesTests.nodes(2...3)
        func metadata(_ lost: Set<NodeID>) throws -> ReplicaMetadata {
            let losses = try #require(GroupLossesTests.losses(group, on: 1, lost))
            let metadata = try #require(losses.metadata).encoded()
            group.configuration = metadata
            return try ReplicaMetadata(decoding: metadata)
        }
        let first = try metadata(lost)
        #expect(GroupLossesTests.losses(group, on: 1, lost) == nil)
        let second = try metadata(GroupLossesTests.nodes(2...4))
        #expect(second.losses.prefix(2) == first.losses[...] && second.losses.map(\.node).last == NodeID(4))
        // Earlier losses are kept even if they are not named again.
        #expect(try metadata([NodeID(5)]).losses.prefix(3) == second.losses[...])
    }

    // MARK: Continuing without the lost nodes

    /// Records the node's incarnation, as its broker does at startup.
    private static func announce(_ node: UInt16, _ nodes: ToyNodes) {
        _ = nodes[node].propose(.nodeIncarnation(NodeID(node), Incarnation(1)), now: nodes.now)
    }

    @Test func soleSurvivorServesAloneAndAdmitsReplacements() throws {
        let lost = GroupLossesTests.nodes(2...3)
        func start(_ groups: [RecoveredGroup]) -> ToyNodes {
            let nodes = ToyNodes(groups: [NodeID(1): groups])
            for node in lost { nodes.cut(node) }
            GroupLossesTests.announce(1, nodes)
            nodes.advance(milliseconds: 2_000)
            return nodes
        }
        let ids = [GroupID.topology, GroupLossesTests.queue]
        let unrecovered = start(ids.map { GroupLossesTests.group($0, of: 3) })
        #expect(ids.allSatisfy { unrecovered[1].replicaState(of: $0)?.isServing == false })

        let nodes = start(try GroupLossesTests.withLosses(1, of: 3, lost))
        #expect(ids.allSatisfy { nodes[1].replicaState(of: $0)?.isServing == true })
        for node in lost {
            let directoryID = ToyNodes.directoryID(node)
            #expect(
                nodes[1].topology.directoryID(of: node) == directoryID.awaited
                    && nodes[1].topology.isRetired(directoryID, of: node))
            #expect(nodes.events[NodeID(1)]?.contains(.directoryReplaced(node: node, by: directoryID.awaited)) == true)
        }
        func members(_ node: UInt16) -> [GroupDescriptor.Member]? {
            nodes[node].inspector.configurations(of: .topology).last?.descriptor.members
        }
        #expect(members(1) == Array(ToyNodes.members.prefix(1)))

        // A lost disk reappears and is treated as foreign.
        let term = nodes.topology(of: 1)?.term
        nodes.heal(NodeID(2))
        nodes.advance(milliseconds: 500)
        let foreign = ShardEvent.foreignDirectory(node: NodeID(2), directoryID: ToyNodes.directoryID(NodeID(2)))
        #expect(nodes.events[NodeID(1)]?.contains(foreign) == true)
        #expect(nodes.topology(of: 1)?.term == term && nodes.topology(of: 1)?.isServing == true)

        // Nodes with empty disks replace the lost ones.
        for node in lost.sorted() {
            nodes.loseDisk(of: node, newStore: DirectoryID(high: 8, low: UInt64(node.rawValue)))
        }
        for node in lost.sorted() { nodes.heal(node) }
        nodes.advance(milliseconds: 2_000)
        let expected = [
            ToyNodes.members[0], .init(node: NodeID(2), directoryID: DirectoryID(high: 8, low: 2)),
            .init(node: NodeID(3), directoryID: DirectoryID(high: 8, low: 3)),
        ]
        #expect([1, 2, 3].allSatisfy { members($0) == expected })
        nodes.cut(NodeID(1))
        nodes.advance(milliseconds: 1_000)
        #expect([2, 3].contains { nodes.topology(of: $0)?.isServing == true })
    }

    /// A node whose earlier disk was declared lost has rejoined on a new disk, and may be ahead of the survivor.
    @Test func recoveryWaitsForNodeThatRejoinedAfterEarlierLoss() throws {
        func withLosses(_ id: GroupID, of count: Int, _ lost: Set<NodeID>) throws -> RecoveredGroup {
            var group = GroupLossesTests.group(id, of: count)
            group.configuration = try #require(GroupLossesTests.losses(group, on: 1, lost)?.metadata).encoded()
            return group
        }
        let lost = GroupLossesTests.nodes(2...3)
        // Node 3 has rejoined, which the metadata on node 1 does not show yet. Node 2 is lost again.
        let nodes = ToyNodes(groups: [
            NodeID(1): [
                try withLosses(.topology, of: 2, [NodeID(2)]),
                try withLosses(GroupLossesTests.queue, of: 3, lost),
            ]
        ])
        for node in lost { nodes.cut(node) }
        GroupLossesTests.announce(1, nodes)
        nodes.advance(milliseconds: 2_000)
        #expect(nodes.topology(of: 1)?.isServing == false)
        #expect(nodes.events[NodeID(1)]?.contains(.awaitsSurvivors([NodeID(3)])) == true)
        nodes.loseDisk(of: NodeID(3), newStore: DirectoryID(high: 8, low: 3))
        nodes.heal(NodeID(3))
        nodes.advance(milliseconds: 2_000)
        #expect(nodes.topology(of: 1)?.isServing == true)
    }

    /// The survivor with the longest log must lead, so every survivor has to take part.
    @Test func allSurvivorsAreNeededForTheFirstElection() throws {
        let lost = GroupLossesTests.nodes(3...5)
        let nodes = ToyNodes(groups: [
            NodeID(1): try GroupLossesTests.withLosses(1, of: 5, lost),
            NodeID(2): try GroupLossesTests.withLosses(2, of: 5, lost),
        ])
        nodes.cut.formUnion([NodeID(4), NodeID(5)])
        nodes.cut(NodeID(3))
        nodes.cut(NodeID(2))
        for node in 1...2 as ClosedRange<UInt16> { GroupLossesTests.announce(node, nodes) }
        nodes.advance(milliseconds: 1_000)
        #expect([1, 2].allSatisfy { nodes.topology(of: $0)?.isServing == false })
        nodes.heal(NodeID(2))
        nodes.advance(milliseconds: 2_000)
        for group in [GroupID.topology, GroupLossesTests.queue] {
            #expect([1, 2].contains { nodes[$0].replicaState(of: group)?.isServing == true })
        }
        let members = [1, 2].map { nodes[$0].inspector.configurations(of: .topology).last?.descriptor.members }
        #expect(members.allSatisfy { $0 == Array(GroupLossesTests.members(2)) })
    }
}
