import LogStore
import PeerLink
import Primitives
import QueueClient
import QueueHost
import QuorumQueue
import Raft
import Replication
import Testing
import Topology

/// Three shards that share one metadata group.
@Suite struct ShardTests {
    private func makeCluster() -> ToyNodes {
        let nodes = ToyNodes()
        nodes.found()
        nodes.advance(milliseconds: 50)
        return nodes
    }

    private func propose(_ name: String, at node: UInt16, _ nodes: ToyNodes) -> TopologyRequestID {
        let id = nodes[node].propose(.putVirtualHost(VirtualHostRecord(name: name)), now: nodes.now)
        nodes.runUntilIdle()
        return id
    }

    private func nodesWith(_ name: String, _ nodes: ToyNodes) -> [UInt16] {
        [1, 2, 3].filter { nodes[$0].topology.virtualHost(name) != nil }
    }

    @Test func thePreferredNodeLeadsFirst() {
        let nodes = makeCluster()
        #expect([1, 2, 3].map { nodes.topology(of: $0)?.leader } == [NodeID(1), NodeID(1), NodeID(1)])
        #expect(nodes.topology(of: 1)?.isServing == true)
        #expect(nodes.topology(of: 1)?.term == Term(1))
    }

    @Test func anyNodeProposesAndLearnsTheOutcome() {
        let nodes = makeCluster()
        let id = propose("v", at: 3, nodes)
        #expect(nodesWith("v", nodes) == [1, 2, 3])
        for node in ToyNodes.nodes {
            #expect(nodes.applied[node]?.map(\.request) == [.none, id])
        }
    }

    @Test func nothingIsCommittedBeforeAMajorityHasItOnDisk() {
        let nodes = makeCluster()
        nodes.stalled = [NodeID(2), NodeID(3)]
        _ = propose("v", at: 1, nodes)
        #expect(nodesWith("v", nodes) == [])
        nodes.release(NodeID(3))
        #expect(nodesWith("v", nodes) == [1, 2, 3])
    }

    /// The leader's own disk is not needed for a majority.
    @Test func leaderWithStalledDiskCommitsThroughFollowers() {
        let nodes = makeCluster()
        nodes.stalled = [NodeID(1)]
        _ = propose("v", at: 1, nodes)
        #expect(nodesWith("v", nodes) == [1, 2, 3])
        nodes.release(NodeID(1))
        #expect(nodes.topology(of: 1)?.isServing == true)
    }

    @Test func stalledFollowerBuffersBoundedEntriesAndCatchesUp() {
        var configuration = ShardConfiguration()
        configuration.backlogLimit = 2_000
        let nodes = ToyNodes(configuration)
        nodes.found()
        nodes.advance(milliseconds: 50)
        nodes.stalled = [NodeID(3)]
        for number in 0..<200 { _ = propose("vhost \(number)", at: 1, nodes) }
        nodes.advance(milliseconds: 2_000)
        #expect(nodesWith("vhost 199", nodes) == [1, 2])
        // The limit, and one more append.
        #expect(nodes.heldBytes(of: NodeID(3)) > 2_000 && nodes.heldBytes(of: NodeID(3)) < 12_000)
        nodes.release(NodeID(3))
        nodes.advance(milliseconds: 2_000)
        #expect(nodesWith("vhost 199", nodes) == [1, 2, 3])
        #expect(Set([1, 2, 3].map { nodes.topology(of: $0)?.applied }).count == 1)
    }

    /// The limit also applies to the successive snapshots of a busy queue.
    @Test func stalledFollowerBuffersBoundedSnapshotData() throws {
        var configuration = ToyNodes.frequentSnapshots
        configuration.backlogLimit = 2_000
        let nodes = ToyNodes(configuration)
        nodes.found()
        nodes.advance(milliseconds: 50)
        _ = propose("v", at: 1, nodes)
        let queue = try #require(nodes.declareQueue())
        nodes.advance(milliseconds: 100)
        let client = ToyClient(queue, nodes)
        nodes.cut(NodeID(3))
        client.attach()
        for _ in 1...10 { client.publish(String(repeating: "held", count: 100)) }
        func publishAndPurge() {
            for _ in 1...10 {
                client.publish(String(repeating: "purged", count: 20))
                client.purge()
            }
        }
        for _ in 1...10 { publishAndPurge() }
        nodes.advance(milliseconds: 1_000)
        nodes.stalled = [NodeID(3)]
        nodes.heal(NodeID(3))
        for _ in 1...10 {
            publishAndPurge()
            nodes.advance(milliseconds: 6_000)
        }
        // The limit, and one more part.
        #expect(nodes.heldBytes(of: NodeID(3)) > 2_000 && nodes.heldBytes(of: NodeID(3)) < 12_000)
        nodes.release(NodeID(3))
        nodes.advance(milliseconds: 10_000)
        #expect(Set([1, 2, 3].map { nodes[$0].replicaState(of: queue.group)?.applied }).count == 1)
    }

    /// Returns a cluster in which a consumer on node 1 has sent an attach that the leader, node 2, has not committed.
    private func clusterWithPendingAttach() throws -> (ToyNodes, QueueRecord, ToyClient) {
        let nodes = makeCluster()
        _ = propose("v", at: 1, nodes)
        let queue = try #require(
            nodes.declareQueue(placement: .quorum(members: ToyNodes.nodes, preferredLeader: NodeID(2))))
        nodes.advance(milliseconds: 100)
        let client = ToyClient(queue, nodes)
        nodes.stalled = [NodeID(2), NodeID(3)]
        client.attach()
        return (nodes, queue, client)
    }

    /// The attach is applied only after its node has become unreachable.
    @Test func sessionCommittedAfterItsNodeFailsIsSuspended() throws {
        let (nodes, queue, client) = try clusterWithPendingAttach()
        #expect(nodes[2].queues.machine(of: queue.group)?.consumerCount == 0)
        nodes.cut(NodeID(1))
        nodes.release(NodeID(2))
        nodes.release(NodeID(3))
        nodes.advance(milliseconds: 100)
        #expect(nodes[2].queues.machine(of: queue.group)?.consumerCount == 1)
        #expect(nodes[2].queues.machine(of: queue.group)?.suspendedNodes == [NodeID(1)])
        nodes.heal(NodeID(1))
        client.run()
        #expect(nodes[2].queues.machine(of: queue.group)?.suspendedNodes == [])
    }

    /// The node reconnects before its session is committed.
    @Test func sessionIsNotSuspendedIfNodeReturnsBeforeCommit() throws {
        let (nodes, queue, client) = try clusterWithPendingAttach()
        nodes.cut(NodeID(1))
        client.client.peerLinkReset(NodeID(2))
        nodes.heal(NodeID(1))
        client.run()
        nodes.release(NodeID(2))
        nodes.release(NodeID(3))
        nodes.advance(milliseconds: 100)
        #expect(nodes[2].queues.machine(of: queue.group)?.consumerCount == 1)
        #expect(nodes[2].queues.machine(of: queue.group)?.suspendedNodes == [])
    }

    /// The command that reports the node's return is applied only after the node has failed again.
    @Test func nodeThatReturnsAndFailsWithinOneCommitStaysSuspended() throws {
        let (nodes, queue, _) = try clusterWithPendingAttach()
        nodes.cut(NodeID(1))
        for node in [NodeID(2), NodeID(3)] { nodes.release(node) }
        nodes.advance(milliseconds: 100)
        // The leader of a later term has had no contact with the node's gateways.
        nodes.cut(NodeID(2))
        nodes.heal(NodeID(2))
        nodes.cut(NodeID(1))
        nodes.advance(milliseconds: 2_000)
        let leader = try #require(nodes[2].leader(of: queue.group).node).rawValue
        #expect(nodes[leader].queues.machine(of: queue.group)?.suspendedNodes == [NodeID(1)])
        nodes.stalled = [NodeID(2), NodeID(3)]
        nodes[leader].nodeUp(NodeID(1), Incarnation(1), now: nodes.now)
        nodes.runUntilIdle()
        nodes[leader].nodeSuspected(NodeID(1), now: nodes.now)
        for node in [NodeID(2), NodeID(3)] { nodes.release(node) }
        nodes.advance(milliseconds: 100)
        #expect(nodes[leader].queues.machine(of: queue.group)?.suspendedNodes == [NodeID(1)])
    }

    /// A vote is sent only after it is durable.
    @Test func noLeaderIsElectedWhileVotersDisksAreStalled() {
        let nodes = ToyNodes()
        nodes.stalled = [NodeID(2), NodeID(3)]
        nodes.found()
        nodes.advance(milliseconds: 30)
        #expect([1, 2, 3].allSatisfy { nodes.topology(of: $0)?.role != .leader })
        nodes.release(NodeID(2))
        nodes.advance(milliseconds: 300)
        #expect([1, 2, 3].contains { nodes.topology(of: $0)?.isServing == true })
    }

    @Test func theOthersElectWhenALeaderIsSuspected() throws {
        let nodes = makeCluster()
        _ = propose("before", at: 1, nodes)
        nodes.cut = [NodeID(1)]
        for survivor: UInt16 in [2, 3] { nodes[survivor].nodeSuspected(NodeID(1), now: nodes.now) }
        nodes.runUntilIdle()
        nodes.advance(milliseconds: 25)
        let leader = try #require([2, 3].first { nodes.topology(of: $0)?.isServing == true })
        _ = propose("after", at: 5 - leader, nodes)
        #expect(nodesWith("after", nodes) == [2, 3] && nodesWith("before", nodes) == [1, 2, 3])
    }

    /// The old leader cannot commit, and the new leader's entries overwrite its proposal.
    @Test func aLeaderThatWasCutOffFollowsAgain() {
        let nodes = makeCluster()
        nodes.cut = [NodeID(1)]
        for survivor: UInt16 in [2, 3] { nodes[survivor].nodeSuspected(NodeID(1), now: nodes.now) }
        _ = propose("lost or late", at: 1, nodes)
        nodes.advance(milliseconds: 100)
        _ = propose("agreed", at: 2, nodes)
        #expect(nodesWith("agreed", nodes) == [2, 3] && nodesWith("lost or late", nodes) == [])
        nodes.cut = []
        for node: UInt16 in [1, 2, 3] {
            for peer in ToyNodes.nodes where peer != NodeID(node) && (node == 1 || peer == NodeID(1)) {
                let identity = PeerIdentity(
                    node: peer, directoryID: ToyNodes.directoryID(peer), incarnation: Incarnation(1))
                nodes[node].peerLinkDown(peer, now: nodes.now)
                nodes[node].peerLinkUp(identity, now: nodes.now)
                nodes[node].nodeUp(peer, Incarnation(1), now: nodes.now)
            }
        }
        nodes.runUntilIdle()
        nodes.advance(milliseconds: 500)
        #expect(nodesWith("agreed", nodes) == [1, 2, 3])
        // The proposal was kept and sent again to the new leader: it is applied once, everywhere.
        #expect(nodesWith("lost or late", nodes) == [1, 2, 3])
        #expect(Set([1, 2, 3].map { nodes.topology(of: $0)?.applied }).count == 1)
    }

    /// The vote request arrives in the same payload as the commit that creates the group, before the voter applies it.
    @Test func aNewGroupHasItsLeaderBeforeAnyTimePasses() throws {
        let nodes = makeCluster()
        _ = propose("v", at: 1, nodes)
        for name in ["a", "b", "c"] { nodes.declareQueue(name) }
        let groups = nodes[2].topology.queues(vhost: "v").map(\.group)
        #expect(groups.count == 3)
        for group in groups {
            #expect([1, 2, 3].map { nodes[$0].leader(of: group).node } == [NodeID(1), NodeID(1), NodeID(1)])
            #expect(nodes[1].replicaState(of: group)?.isServing == true)
            #expect(nodes[1].replicaState(of: group)?.term == Term(1))
        }
        #expect(nodes[3].groups == [.topology] + groups.sorted())
    }

    /// This includes a single-member group, which its own vote elects.
    @Test func electionTimeIsMeasuredFromCampaignStart() {
        let nodes = makeCluster()
        _ = propose("v", at: 1, nodes)
        nodes.declareQueue(placement: .quorum(members: [NodeID(1)], preferredLeader: NodeID(1)))
        let elections = nodes[1].times.elections
        #expect(elections.counts.reduce(0, +) == 2)
        #expect(elections.sum < Interval.milliseconds(50).nanoseconds)
    }

    @Test func aMessageForAnUnknownGroupCreatesNothing() throws {
        let nodes = makeCluster()
        var outbox = PeerOutbox()
        outbox.append(.raft, group: GroupID(99)) { RaftMessage.leaderGone(Term(1)).encode(into: &$0) }
        let payload = try #require(outbox.take().first)
        #expect(nodes[1].receive(payload, from: NodeID(2), now: nodes.now))
        nodes.runUntilIdle()
        #expect(nodes[1].groups == [.topology])
    }

    /// The cache counts only the entries' bytes, so an entry must not retain a much larger buffer.
    @Test func cachedEntryDoesNotRetainWholePayload() throws {
        let nodes = makeCluster()
        let state = try #require(nodes.topology(of: 2))
        let append = Append(
            term: state.term, prevIndex: state.lastIndex, prevTerm: state.term, commit: state.commit, count: 1,
            entriesTerm: state.term)
        let none = UnsafeRawBufferPointer(start: nil, count: 0)
        let entry = Entry(
            kind: .noop, group: .topology, index: state.lastIndex.next, term: state.term, timestamp: .zero,
            headers: none, bodies: none)
        var outbox = PeerOutbox()
        outbox.append(.raft, group: .topology) { writer in
            RaftMessage.append(append).encode(into: &writer)
            writer.write(entry.bytes)
        }
        outbox.append(.gateway, group: .topology) { $0.write(Bytes([UInt8](repeating: 0, count: 200_000))) }
        let payload = try #require(outbox.take().first)
        #expect(nodes[2].receive(payload, from: NodeID(1), now: nodes.now))
        let cachedEntry = try #require(nodes[2].inspector.entryInMemory(of: .topology, at: state.lastIndex.next))
        #expect(cachedEntry.bytes.heldByteCount <= 4 * cachedEntry.bytes.count)
    }

    @Test func malformedPayloadIsReportedAndChangesNothing() {
        let nodes = makeCluster()
        let before = nodes.topology(of: 1)
        #expect(!nodes[1].receive(Bytes([99, 1, 2]), from: NodeID(2), now: nodes.now))
        nodes.runUntilIdle()
        #expect(nodes.topology(of: 1) == before)
        #expect(
            nodes.events[NodeID(1)]?.contains {
                if case .malformedMessage(NodeID(2), _) = $0 { true } else { false }
            } == true)
    }

    @Test func commandsToAnotherNodeAreBoundedByTheTickAndTheLink() throws {
        var configuration = ShardConfiguration()
        configuration.tickBytesLimit = 1_000
        let nodes = ToyNodes(configuration)
        nodes.found()
        #expect(nodes[1].commandBudget(to: NodeID(1)) == Int.max)
        #expect(nodes[1].commandBudget(to: NodeID(2)) == 1_000)
        nodes[1].sendToGateway(of: NodeID(2), loop: 0, Bytes([UInt8](repeating: 1, count: 600)))
        let remainingBudget = try #require(nodes[1].commandBudget(to: NodeID(2)))
        #expect(remainingBudget > 300 && remainingBudget < 400)
        nodes[1].sendToGateway(of: NodeID(2), loop: 0, Bytes([UInt8](repeating: 1, count: 600)))
        #expect(nodes[1].commandBudget(to: NodeID(2)) == 0)
        #expect(nodes[1].commandBudget(to: NodeID(3)) == 1_000)
        nodes.runUntilIdle()
        #expect(nodes[1].commandBudget(to: NodeID(2)) == 1_000)
        nodes[1].setBackedUp(NodeID(2), true, now: nodes.now)
        #expect(nodes[1].commandBudget(to: NodeID(2)) == nil)
        nodes[1].setBackedUp(NodeID(2), false, now: nodes.now)
        #expect(nodes[1].commandBudget(to: NodeID(2)) == 1_000)
    }

    /// Neither appends nor commands may starve the other on a link that is too slow for both.
    @Test func commandsAndAppendsTakeTurns() {
        var configuration = ShardConfiguration()
        configuration.tickBytesLimit = 1_000
        let nodes = ToyNodes(configuration)
        nodes.found()
        nodes.advance(milliseconds: 50)
        _ = nodes[1].propose(.putVirtualHost(VirtualHostRecord(name: "v")), now: nodes.now)
        var budgets: [Int?] = []
        for _ in 0..<4 {
            // Use up the tick's budget, as commands would.
            nodes[1].sendToGateway(of: NodeID(2), loop: 0, Bytes([UInt8](repeating: 1, count: 1_000)))
            _ = nodes[1].flush(now: nodes.now, wall: .zero)
            budgets.append(nodes[1].commandBudget(to: NodeID(2)))
        }
        #expect(budgets == [0, 1_000, 0, 1_000])
        #expect(nodes[1].commandBudget(to: NodeID(3)) == 1_000)
        // The appends are sent in their turn.
        _ = nodes[1].flush(now: nodes.now, wall: .zero)
        #expect(!nodes[1].hasPostponedWork)
    }

    /// A node with a different data directory is not the same member, because it may have lost its votes and entries.
    @Test func raftMessagesFromUnknownDirectoryAreIgnored() throws {
        let nodes = makeCluster()
        let stranger = PeerIdentity(
            node: NodeID(2), directoryID: DirectoryID(high: 1, low: 1), incarnation: Incarnation(2))
        nodes[1].peerLinkUp(stranger, now: nodes.now)
        var outbox = PeerOutbox()
        outbox.append(.raft, group: .topology) {
            RaftMessage.voteReply(VoteReply(term: Term(50), isGranted: false)).encode(into: &$0)
        }
        let payload = try #require(outbox.take().first)
        #expect(nodes[1].receive(payload, from: NodeID(2), now: nodes.now))
        nodes.runUntilIdle()
        #expect(nodes.topology(of: 1)?.term == Term(1) && nodes.topology(of: 1)?.role == .leader)
        // Once its heartbeats arrive, the peer is treated as a node that lost its disk.
        nodes[1].nodeUp(NodeID(2), stranger.incarnation, now: nodes.now)
        nodes.runUntilIdle()
        #expect(nodes[1].topology.directoryID(of: NodeID(2)) == stranger.directoryID)
    }

    /// The node may have been a member with a disk that is now lost.
    @Test func nonMemberDoesNotCampaign() {
        let nodes = ToyNodes()
        let others = ToyNodes.members.map { member in
            GroupDescriptor.Member(node: member.node, directoryID: DirectoryID(high: 9, low: member.directoryID.low))
        }
        for shard in nodes.shards { shard.createMetadataGroup(members: others, now: nodes.now) }
        for node in ToyNodes.nodes { nodes.heal(node) }
        nodes.advance(milliseconds: 2_000)
        #expect([1, 2, 3].allSatisfy { nodes.topology(of: $0)?.term == .zero })
    }

    // MARK: The scrub

    private func damage(_ index: LogIndex, at node: UInt16, _ nodes: ToyNodes) throws -> EntryLocation {
        let location = try #require(nodes[node].inspector.location(of: .topology, at: index))
        nodes[node].at(nodes.now).repair.scrubbed(
            ScrubReport(segment: location.segment, bytes: 1, entries: [location]))
        nodes.runUntilIdle()
        return location
    }

    @Test func entryDamageFoundByScrubIsRepairedFromPeer() throws {
        let nodes = makeCluster()
        _ = propose("v", at: 1, nodes)
        let index = try #require(nodes.topology(of: 2)?.lastIndex)
        let location = try damage(index, at: 2, nodes)
        #expect(
            nodes.events[NodeID(2)]?.suffix(3) == [
                .entryDamaged(.topology, index, at: location), .snapshotTaken(.topology, index),
                .entryRepaired(.topology, index),
            ])
        #expect(nodes[2].repair.totals.found == 1 && nodes[2].repair.totals.repaired == 1)
    }

    @Test func damageToObsoleteEntriesIsIgnored() throws {
        let nodes = makeCluster()
        _ = propose("v", at: 1, nodes)
        let index = try #require(nodes.topology(of: 2)?.lastIndex)
        var location = try #require(nodes[2].inspector.location(of: .topology, at: index))
        location.segment += 1
        let stranger = EntryLocation(
            group: GroupID(99), index: index, term: Term(1), segment: 1, offset: 0, length: 1, checksum: 0)
        let before = nodes.events[NodeID(2)]
        nodes[2].at(nodes.now).repair.scrubbed(ScrubReport(segment: 2, bytes: 1, entries: [location, stranger]))
        nodes.runUntilIdle()
        #expect(nodes.events[NodeID(2)] == before && nodes[2].repair.totals == RepairTotals())
    }

    @Test func damagedControlRecordsAreRewritten() throws {
        let nodes = makeCluster()
        let count = nodes.records[NodeID(3)]?.count ?? 0
        let damaged = [
            DamagedRecord(.groupCreated, group: .topology, segment: 1, offset: 5_000),
            DamagedRecord(.configuration, group: .topology, segment: 1, offset: 5_100),
            DamagedRecord(.configuration, group: GroupID(99), segment: 1, offset: 5_200),
        ]
        nodes[3].at(nodes.now).repair.scrubbed(ScrubReport(segment: 1, bytes: 1, records: damaged))
        nodes.runUntilIdle()
        let writtenRecords = try #require(nodes.records[NodeID(3)]?.dropFirst(count))
        #expect(writtenRecords.count == 2)
        guard case .groupCreated(.topology, let bytes)? = writtenRecords.first,
            case .configuration(.topology, let metadata)? = writtenRecords.last
        else {
            Issue.record("other records: \(writtenRecords)")
            return
        }
        #expect(try GroupDescriptor(decoding: bytes).members == ToyNodes.members)
        #expect(try ReplicaMetadata(decoding: metadata).unverified.transferredThrough == .zero)
        #expect(nodes[3].repair.totals.rewritten == 2)
    }
}
