import LogStore
import PeerLink
import Primitives
import QuorumQueue
import Replication
import Testing
import Topology

/// Restored data directories. Diverged logs never merge, and a node is wiped only if the cluster can spare it. A
/// "witness" is a node that saw writes which the restored directory lacks.
@Suite struct HistoryTests {
    private let one = NodeID(1)
    private let two = NodeID(2)
    private let three = NodeID(3)

    private func has(_ event: ShardEvent, on node: NodeID, in nodes: ToyNodes) -> Bool {
        nodes.events[node, default: []].contains(event)
    }

    /// The three cases are those in which the restored branch has a later, the same or an earlier term.
    @Test(arguments: [0, 1, 4], [false, true])
    func returningWitnessAbandonsDivergedDataInsteadOfMerging(elections: Int, restartsAgain: Bool) throws {
        let (nodes, queue) = try ToyNodes.restoredWhileThirdNodeWasDown(elections: elections)
        nodes.link(two, three)
        nodes.advance(milliseconds: 500)
        let leader = try #require(nodes.servingLeader(of: queue))
        // The restored directory writes more frames than the witness remembers.
        for _ in 0..<100 {
            nodes[leader].propose(QueueMachine.tick, to: queue.group)
            nodes.runUntilIdle()
        }
        if restartsAgain {
            for node in [two, three] { nodes.cut(node) }
            for node in [two, three] { nodes.restart(node) }
            nodes.link(two, three)
            nodes.advance(milliseconds: 500)
        }
        let before = nodes.records[one]?.count
        let term = nodes[3].replicaState(of: queue.group)?.term
        nodes.heal(one)
        nodes.advance(milliseconds: 1_500)
        #expect(nodes.records[one]?.count == before, "the witness's log was changed")
        #expect(nodes[3].replicaState(of: queue.group)?.term == term && nodes.servingLeader(of: queue) != 1)
        #expect(has(.historyAbandoned(for: three), on: one, in: nodes))
        #expect(![two, three].contains { has(.historyAbandoned(for: one), on: $0, in: nodes) })
    }

    @Test func divergedNodesWithoutMajorityDoNotServe() throws {
        let (nodes, queue) = try ToyNodes.restoredWhileThirdNodeWasDown(elections: 1)
        nodes.link(two, three)
        nodes.advance(milliseconds: 500)
        nodes.cut(two)
        nodes.link(one, three)
        nodes.advance(milliseconds: 2_500)
        #expect(nodes.servingLeader(of: queue) == nil)
        #expect(
            nodes[1].trustEnforcer.blockingReason == .diverged([three])
                && nodes[3].trustEnforcer.blockingReason == .diverged([one]))
        #expect(!has(.historyAbandoned(for: three), on: one, in: nodes))
    }

    @Test func aWitnessThatReturnsBeforeAnyElectionKeepsItsMessages() throws {
        let (nodes, queue) = try ToyNodes.restoredWhileThirdNodeWasDown(elections: 0)
        nodes.link(two, three)
        nodes.link(one, three)
        nodes.advance(milliseconds: 1_000)
        #expect(nodes.servingLeader(of: queue) == 1 && nodes.messages(in: queue, on: 3) == 20)
        #expect(has(.wentBack(node: two, directoryID: ToyNodes.directoryID(two)), on: three, in: nodes))
        #expect(nodes[2].trustEnforcer.blockingReason == .olderCopy)
    }

    @Test func aCopiedDirectoryDoesNotVoteWhileANodeIsMissing() throws {
        let (nodes, queue) = try ToyNodes.restoredWhileThirdNodeWasDown(elections: 0)
        nodes[2].verifier.begin()
        nodes.link(two, three)
        nodes.advance(milliseconds: 2_000)
        #expect(
            nodes.servingLeader(of: queue) == nil
                && nodes[2].trustEnforcer.blockingReason == .unverified(DirectoryWait(.copy, for: [one])))
        nodes.heal(one)
        nodes.advance(milliseconds: 1_000)
        #expect(nodes.messages(in: queue, on: 3) == 20 && !has(.directoryVerified(by: .verified), on: two, in: nodes))
    }

    @Test func reportedLogEndIsForgottenWhenItsDiskIsLost() throws {
        let nodes = ToyNodes.registered(ShardConfiguration())
        let (queue, short) = (GroupID(99), LogEnd(term: Term(1), index: LogIndex(5), mayLead: true))
        for evidence in [DirectoryTrust.Evidence.rebooted, .witnessed] { nodes[1].trustEnforcer.report(evidence) }
        nodes[1].verifier.note([queue: LogEnd(term: Term(1), index: LogIndex(9), mayLead: true)], from: two)
        nodes.cut(two)
        nodes.advance(milliseconds: 1_000)
        #expect(!nodes[1].verifier.allowsLeader(of: queue, endingAt: short))
        nodes.loseDisk(of: two, newStore: DirectoryID(high: 8, low: 2))
        nodes.heal(two)
        nodes.advance(milliseconds: 5_000)
        #expect(nodes[1].verifier.allowsLeader(of: queue, endingAt: short))
    }

    @Test func copiedSingleNodeDirectoryWaitsForNewlyConfiguredPeers() {
        let nodes = ToyNodes()
        for shard in nodes.shards { shard.createMetadataGroup(members: [ToyNodes.members[0]], now: nodes.now) }
        nodes.cut(one)
        nodes.advance(milliseconds: 100)
        nodes.restart(one)
        nodes[1].verifier.begin()
        nodes.advance(milliseconds: 2_000)
        #expect(nodes[1].topologyLeader == nil && nodes[1].verifier.missing == [two, three])
        nodes.heal(one)
        nodes.advance(milliseconds: 2_000)
        #expect(nodes[1].topologyLeader == one && !nodes[1].trust.awaitsVerification)
    }

    @Test(arguments: [false, true]) func copiesWaitForUnknownConfiguredPeerOnlyIfTheyAreMajority(isMajority: Bool) {
        let nodes = ToyNodes.withVirtualHost()
        nodes.advance(milliseconds: 1_100)
        let copies = isMajority ? [two, three] : [two]
        for node in copies { nodes.cut(node) }
        for node in copies {
            nodes.restart(node)
            nodes[node.rawValue].verifier.begin()
        }
        nodes[2].addPeer(NodeID(4))
        for node in copies { nodes.link(one, node) }
        nodes.link(two, three)
        nodes.advance(milliseconds: 500)
        #expect(nodes[2].verifier.missing == (isMajority ? [NodeID(4)] : []))
        // Node 3 is not configured with node 4. It only waits briefly in case an unknown node connects.
        #expect(nodes[3].trust.awaitsVerification == isMajority)
        nodes.advance(milliseconds: 500)
        #expect(!nodes[3].trust.awaitsVerification)
    }

    @Test func aMovedDirectoryIsVerifiedByAllNodes() throws {
        let nodes = ToyNodes.withVirtualHost()
        let queue = try nodes.queue()
        nodes.fill(queue, messages: 5)
        nodes.advance(milliseconds: 1_100)
        nodes.cut(two)
        nodes.restart(two)
        nodes[2].verifier.begin()
        nodes.heal(two)
        nodes.advance(milliseconds: 500)
        #expect(has(.directoryVerified(by: .verified), on: two, in: nodes) && nodes.messages(in: queue, on: 2) == 5)
        nodes.cut(one)
        nodes.advance(milliseconds: 300)
        #expect(nodes.servingLeader(of: queue) != nil)
    }

    @Test func secondNodeIsNotWipedWhileFirstIsRejoining() throws {
        let nodes = ToyNodes.withVirtualHost()
        try #require(nodes.declareQueue() != nil)
        nodes.advance(milliseconds: 50)
        nodes.loseDisk(of: three, newStore: DirectoryID(high: 8, low: 3))
        nodes.stalled = [three]
        nodes.heal(three)
        let process = try #require(nodes.identities[two])
        nodes[1].rollbacks.noteRollback(process)
        #expect(
            nodes[1].rollbacks.verdict(
                on: process, positionAtStartup: StartupLogPosition(incarnation: Incarnation(0), frame: 0))
                == .isRolledBackButNeeded
        )
    }

    @Test func startHistoriesMergeOnlyIfConsistent() {
        let directoryID = ToyNodes.directoryID(two)
        func history(_ starts: [(incarnation: UInt32, previous: UInt32, positionAtStartup: UInt64, frame: UInt64)])
            -> StartHistories
        {
            var result = StartHistories()
            for (incarnation, previous, positionAtStartup, frame) in starts {
                var start = NodeStart(
                    incarnation: Incarnation(incarnation), nonce: previous,
                    positionAtStartup: StartupLogPosition(incarnation: Incarnation(previous), frame: positionAtStartup))
                start.frame = frame
                result.add(start, on: directoryID)
            }
            return result
        }
        let peerHistory = history([(10, 5, 40, 90)])
        #expect(
            peerHistory.merged(with: history([(10, 5, 40, 50), (20, 10, 90, 95)]))?[directoryID].map(\.frame) == [
                90, 95,
            ])
        #expect(peerHistory.merged(with: history([(20, 10, 89, 200), (30, 20, 200, 210)])) == nil, "fewer frames")
        #expect(peerHistory.merged(with: history([(20, 5, 100, 100)])) == nil, "a start that it does not know of")
        #expect(peerHistory.merged(with: history([(10, 4, 40, 90)])) == nil, "the same incarnation twice")
        let many = history((1...100).map { ($0, $0 - 1, 1, 1) })
        #expect(many[directoryID].count == StartHistories.startLimit)
        var metadata = ReplicaMetadata(.none)
        metadata.startHistories = many
        #expect((try? ReplicaMetadata(decoding: metadata.encoded())) == metadata)
    }
}
