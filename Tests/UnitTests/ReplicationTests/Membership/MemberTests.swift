import LogStore
import PeerLink
import Primitives
import Raft
import Replication
import Testing
import Topology

/// Three nodes of which one loses its disk.
@Suite struct MemberTests {
    private static let lost = NodeID(2)
    private static let newStore = DirectoryID(high: 8, low: 2)

    /// With a queue, and all nodes registered.
    private func makeCluster() -> ToyNodes {
        let nodes = ToyNodes()
        nodes.found()
        nodes.advance(milliseconds: 50)
        nodes.register()
        _ = nodes[1].propose(.putVirtualHost(VirtualHostRecord(name: "/")), now: nodes.now)
        nodes.runUntilIdle()
        declare("q", nodes)
        return nodes
    }

    private func declare(_ name: String, _ nodes: ToyNodes) {
        nodes.declareQueue(name, vhost: "/")
        nodes.advance(milliseconds: 50)
    }

    private func group(_ name: String, _ nodes: ToyNodes) throws -> GroupID {
        try #require(nodes[1].topology.queue(name, vhost: "/")?.group)
    }

    /// Returns the data directories of the group's voters, as each node sees them.
    private func voters(_ group: GroupID, _ nodes: ToyNodes) -> [[DirectoryID]] {
        [1, 2, 3].map { node in
            (nodes[node].inspector.configurations(of: group).last?.descriptor.members ?? []).filter {
                $0.role == .voter
            }
            .map(\.directoryID)
        }
    }

    private static let before = ToyNodes.nodes.map { ToyNodes.directoryID($0) }
    private static let after = [ToyNodes.directoryID(NodeID(1)), newStore, ToyNodes.directoryID(NodeID(3))]

    @Test func nodeThatLostItsDiskRegainsAllReplicas() throws {
        let nodes = makeCluster()
        let queue = try group("q", nodes)
        #expect(voters(queue, nodes) == Array(repeating: MemberTests.before, count: 3))
        nodes.loseDisk(of: MemberTests.lost, newStore: MemberTests.newStore)
        nodes.advance(milliseconds: 300)
        declare("while it was away", nodes)
        nodes.heal(MemberTests.lost)
        nodes.advance(milliseconds: 3_000)
        let groups = [GroupID.topology, queue, try group("while it was away", nodes)]
        for group in groups {
            #expect(voters(group, nodes) == Array(repeating: MemberTests.after, count: 3), "\(group)")
            let states = [1, 2, 3].map { nodes[$0].replicaState(of: group) }
            #expect(Set(states.map { $0?.applied }).count == 1 && states.allSatisfy { $0?.isVoter == true })
        }
        for node in ToyNodes.nodes {
            let event = ShardEvent.directoryReplaced(node: MemberTests.lost, by: MemberTests.newStore)
            #expect(nodes.events[node]?.filter { $0 == event }.count == 1)
        }
        let queues = nodes.events[MemberTests.lost]?.compactMap { event -> Int? in
            if case .rejoined(let queues, _) = event { queues } else { nil }
        }
        #expect(queues == [2])
        // The rebuilt node is a full voter: the other two nodes can elect a leader without node 1.
        nodes.cut(NodeID(1))
        nodes.advance(milliseconds: 500)
        #expect([2, 3].contains { nodes[$0].replicaState(of: queue)?.isServing == true })
    }

    /// A rolling restart must pause while a node is reachable but not yet a voter.
    @Test func nodeIsQuorumCriticalUntilOthersFormMajority() throws {
        let nodes = makeCluster()
        let groups = [GroupID.topology, try group("q", nodes)]
        #expect(nodes[1].readiness.groupsThatNeedThisNode == groups)
        nodes.announceStarts()
        #expect(nodes[1].readiness.groupsThatNeedThisNode.isEmpty)
        nodes.loseDisk(of: MemberTests.lost, newStore: MemberTests.newStore)
        nodes.advance(milliseconds: 300)
        #expect(nodes[1].readiness.groupsThatNeedThisNode == groups)
        // The rejoining node's disk completes no writes yet.
        nodes.stalled.insert(MemberTests.lost)
        nodes.heal(MemberTests.lost)
        nodes.advance(milliseconds: 100)
        #expect(nodes[1].isUp(MemberTests.lost) && nodes[2].readiness.groupsThatNeedThisNode.isEmpty)
        #expect(nodes[1].readiness.groupsThatNeedThisNode == groups)
        nodes.release(MemberTests.lost)
        nodes.advance(milliseconds: 500)
        nodes.announceStarts()
        #expect([1, 2, 3].allSatisfy { nodes[$0].readiness.groupsThatNeedThisNode.isEmpty })
    }

    @Test func emptyDirectoryDoesNotCountTowardsMajority() throws {
        let nodes = makeCluster()
        let queue = try group("q", nodes)
        nodes.loseDisk(of: MemberTests.lost, newStore: MemberTests.newStore)
        nodes.cut(NodeID(3))
        nodes.heal(MemberTests.lost)
        nodes.advance(milliseconds: 3_000)
        for group in [GroupID.topology, queue] {
            #expect(nodes[1].replicaState(of: group)?.role != .leader)
            #expect(nodes[2].replicaState(of: group)?.isVoter != true)
        }
        #expect(nodes[1].topology.directoryID(of: MemberTests.lost) == ToyNodes.directoryID(MemberTests.lost))
        nodes.heal(NodeID(3))
        nodes.advance(milliseconds: 1_000)
        #expect(voters(queue, nodes) == Array(repeating: MemberTests.after, count: 3))
    }

    /// The old disk comes back after it has been replaced.
    @Test func retiredDirectoryIsReportedAsForeign() throws {
        let nodes = makeCluster()
        let old = try #require(nodes.identities[MemberTests.lost])
        nodes.loseDisk(of: MemberTests.lost, newStore: MemberTests.newStore)
        nodes.heal(MemberTests.lost)
        nodes.advance(milliseconds: 3_000)
        nodes.cut(MemberTests.lost)
        nodes[1].peerLinkUp(old, now: nodes.now)
        #expect(nodes[1].topology.isRetired(old.directoryID, of: old.node))
        nodes.advance(milliseconds: 100)
        #expect(
            nodes.events[NodeID(1)]?.contains(.foreignDirectory(node: old.node, directoryID: old.directoryID)) == true)
        #expect(nodes[1].topology.directoryID(of: old.node) == MemberTests.newStore)
    }

    @Test func dismissedMemberIsAddedAgain() throws {
        let nodes = makeCluster()
        let queue = try group("q", nodes)
        nodes[1].inspector.dismiss(NodeID(3), from: queue)
        nodes.runUntilIdle()
        nodes.advance(milliseconds: 300)
        #expect(voters(queue, nodes) == Array(repeating: MemberTests.before, count: 3))
        #expect(nodes[1].inspector.configurations(of: queue).count == 4)
    }

    /// The node lost its disk twice, and the second replacement was requested while the first was in progress.
    @Test func supersededDirectoryReplacementIsRetried() throws {
        let nodes = makeCluster()
        let queue = try group("q", nodes)
        let between = DirectoryID(high: 9, low: 2)
        nodes.loseDisk(of: MemberTests.lost, newStore: MemberTests.newStore)
        // An earlier leader's proposal is ordered before the one that this leader makes when the link comes up.
        _ = nodes[1].propose(
            .replaceDirectory(MemberTests.lost, ToyNodes.directoryID(MemberTests.lost), by: between), now: nodes.now)
        nodes.heal(MemberTests.lost)
        // The link is trusted again after the timeout that would have closed it if its process had ended.
        nodes.advance(milliseconds: 4_000)
        #expect(nodes[1].topology.directoryID(of: MemberTests.lost) == MemberTests.newStore)
        #expect(voters(queue, nodes) == Array(repeating: MemberTests.after, count: 3))
    }

    /// An earlier leader recorded the node's new directory. This leader has not noticed that the old machine is gone.
    @Test func staleLinkDoesNotRevertDirectoryReplacement() throws {
        let nodes = makeCluster()
        _ = nodes[1].propose(
            .replaceDirectory(MemberTests.lost, ToyNodes.directoryID(MemberTests.lost), by: MemberTests.newStore),
            now: nodes.now)
        nodes.advance(milliseconds: 1_000)
        #expect(nodes[1].topology.directoryID(of: MemberTests.lost) == MemberTests.newStore)
    }

    /// Groups with stuck learners must not use up the limit on concurrent membership changes.
    @Test func groupsTakeTurnsWhenTheirLearnersAreStuck() throws {
        let nodes = makeCluster()
        for number in 1...70 { declare("q\(number)", nodes) }
        let groups = try (1...70).map { try group("q\($0)", nodes) }
        // Make each log longer than the lag that is allowed for a learner's promotion.
        for _ in 1...6 {
            for group in groups { nodes[1].inspector.dismiss(NodeID(3), from: group) }
            nodes.advance(milliseconds: 200)
        }
        let joining = nodes.addNode()
        nodes.advance(milliseconds: 300)
        nodes.stalled.insert(joining)
        for group in groups {
            let members = ToyNodes.nodes + [joining]
            _ = nodes[1].propose(.setQueueMembers(group.rawValue, members, preferredLeader: NodeID(1)), now: nodes.now)
        }
        nodes.advance(milliseconds: 1_000)
        func learners() -> Int {
            groups.count { group in
                nodes[1].inspector.configurations(of: group).last?.descriptor.member(joining)?.role == .learner
            }
        }
        #expect((60...64).contains(learners()))
        nodes.advance(milliseconds: 6_000)
        #expect(learners() == 70)
        nodes.release(joining)
        nodes.advance(milliseconds: 8_000)
        let grown = MemberTests.before + [ToyNodes.directoryID(joining)]
        for group in groups { #expect(voters(group, nodes) == Array(repeating: grown, count: 3)) }
    }

    /// A group that steps down frees its membership-change slot, so the next group starts while others step down.
    @Test func queuesRegainLeadersAfterLeaderStallsDuringRejoin() throws {
        let nodes = ToyNodes.registered()
        _ = nodes[1].propose(.putVirtualHost(VirtualHostRecord(name: "/")), now: nodes.now)
        nodes.runUntilIdle()
        for number in 1...70 { declare("q\(number)", nodes) }
        let groups = try (1...70).map { try group("q\($0)", nodes) }
        nodes.loseDisk(of: MemberTests.lost, newStore: MemberTests.newStore)
        nodes.stalled.insert(MemberTests.lost)
        nodes.heal(MemberTests.lost)
        nodes.advance(milliseconds: 1_000)
        nodes[1].nodeStalled(for: .seconds(5), now: nodes.now)
        nodes.advance(milliseconds: 3_000)
        let leaderless = groups.filter { group in
            ![1, 3].contains { nodes[$0].replicaState(of: group)?.isServing ?? false }
        }
        #expect(leaderless == [])
    }

    /// A node that restarts while it is rejoining must still report when the rejoin is complete.
    @Test func rejoinContinuesAfterRestart() throws {
        let descriptor = GroupDescriptor(
            members: ToyNodes.members.map {
                $0.node == MemberTests.lost ? .init(node: $0.node, directoryID: DirectoryID(high: 1, low: 1)) : $0
            }, preferredLeader: NodeID(1))
        let groups = [(GroupID.topology, ToyNodes.members), (GroupID(9), descriptor.members)].map { group, members in
            RecoveredGroup(
                group: group, term: Term(1), vote: nil,
                created: GroupDescriptor(members: members, preferredLeader: NodeID(1)).encoded(), configuration: nil,
                snapshot: nil, entries: [])
        }
        let nodes = ToyNodes(groups: [MemberTests.lost: groups])
        #expect(nodes[2].readiness.isRejoining)
        #expect(!nodes[1].readiness.isRejoining)
    }

    // MARK: Learners

    /// A learner of a busy group never reaches the current commit index.
    @Test func learnerIsCaughtUpWhenLessThanOneSecondBehind() {
        var catchUp = CatchUp(commitMatch: .zero, commit: LogIndex(1_000), now: .zero)
        func isComplete(_ commitMatch: UInt64, _ commit: UInt64, at milliseconds: UInt64) -> Bool {
            catchUp.isComplete(
                commitMatch: LogIndex(commitMatch), commit: LogIndex(commit), now: .zero + .milliseconds(milliseconds))
        }
        #expect(!isComplete(999, 5_000, at: 4_000))
        // The first round took too long, the second one too, the third is quick.
        #expect(!isComplete(1_000, 6_000, at: 5_000))
        #expect(!isComplete(5_999, 6_900, at: 5_900))
        #expect(!isComplete(6_000, 7_000, at: 6_000))
        #expect(!isComplete(6_999, 7_500, at: 6_998))
        #expect(isComplete(7_000, 7_500, at: 6_999))
        #expect(!isComplete(7_100, 7_900, at: 7_000))
        #expect(isComplete(7_100, 7_116, at: 20_000))
        #expect(!catchUp.isStuck(now: .zero + .milliseconds(11_999)))
        #expect(catchUp.isStuck(now: .zero + .milliseconds(12_000)))
    }

    // MARK: Replica metadata

    private static func descriptor(_ stores: UInt64...) -> GroupDescriptor {
        let members = stores.enumerated().map { index, directoryID in
            GroupDescriptor.Member(node: NodeID(UInt16(index) + 1), directoryID: DirectoryID(high: 0, low: directoryID))
        }
        return GroupDescriptor(members: members, preferredLeader: NodeID(1))
    }

    private func metadata() -> ReplicaMetadata {
        var metadata = ReplicaMetadata(UnverifiedLogRange(transferredThrough: LogIndex(7)))
        for (index, term, directoryID) in [(5, 1, 50), (10, 3, 51), (20, 3, 52)] as [(UInt64, UInt64, UInt64)] {
            metadata.configurations.append(
                ReplicaMetadata.Configuration(
                    index: LogIndex(index), term: Term(term), descriptor: MemberTests.descriptor(directoryID)))
        }
        return metadata
    }

    @Test func replicaMetadataRoundTrips() throws {
        var metadata = metadata()
        #expect(try ReplicaMetadata(decoding: metadata.encoded()) == metadata)
        metadata.installation = ReplicaMetadata.Installation(
            snapshot: LogIndex(30), index: .zero, descriptor: MemberTests.descriptor(1, 2))
        let bytes = metadata.encoded()
        #expect(try ReplicaMetadata(decoding: bytes) == metadata)
        for count in 0..<bytes.count {
            #expect(throws: DecodingFailure.self) { try ReplicaMetadata(decoding: bytes[0..<count]) }
        }
        let plainMetadata = ReplicaMetadata(
            UnverifiedLogRange(transferredThrough: LogIndex(0x0102), lostThrough: LogIndex(3)))
        #expect(plainMetadata.encoded().toArray() == [3, 2, 1, 0, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0])
        #expect(try ReplicaMetadata(decoding: plainMetadata.encoded()) == plainMetadata)
    }

    /// A stored configuration is valid if the log has its entry or a snapshot covers it.
    @Test func storedConfigurationNeedsItsEntryOrSnapshot() {
        let metadata = metadata()
        func indices(_ metadata: ReplicaMetadata, base: UInt64, terms: [UInt64: UInt64]) -> [LogIndex] {
            metadata.configurations(base: LogIndex(base)) { terms[$0.rawValue].map { Term($0) } }.map(\.index)
        }
        let all = [LogIndex(5), LogIndex(10), LogIndex(20)]
        #expect(indices(metadata, base: 0, terms: [5: 1, 10: 3, 20: 3]) == all)
        #expect(indices(metadata, base: 7, terms: [10: 3, 20: 3]) == all)
        // The last configuration's entry was never written, or has been overwritten.
        #expect(indices(metadata, base: 7, terms: [10: 3]) == all.dropLast())
        #expect(indices(metadata, base: 7, terms: [10: 3, 20: 4]) == all.dropLast())
        // The snapshot that covered this configuration is gone. With an older snapshot, the log must have the entry.
        var coveredMetadata = metadata
        coveredMetadata.configurations[1].term = .zero
        #expect(indices(coveredMetadata, base: 7, terms: [10: 3, 20: 3]) == all)
        #expect(indices(coveredMetadata, base: 7, terms: [:]) == [LogIndex(5)])
        var installingMetadata = metadata
        installingMetadata.installation = ReplicaMetadata.Installation(
            snapshot: LogIndex(15), index: LogIndex(12), descriptor: MemberTests.descriptor(60))
        // Check before and after the installed snapshot becomes current.
        #expect(indices(installingMetadata, base: 7, terms: [10: 3, 20: 3]) == all)
        #expect(indices(installingMetadata, base: 15, terms: [20: 3]) == [LogIndex(12), LogIndex(20)])
        installingMetadata.installation?.index = .zero
        #expect(indices(installingMetadata, base: 15, terms: [:]) == [])
    }
}
