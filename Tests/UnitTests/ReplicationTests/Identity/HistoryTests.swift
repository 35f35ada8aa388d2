import LogStore
import PeerLink
import Primitives
import QuorumQueue
import Replication
import Testing
import Topology

/// Restored data directories: two histories never merge, and a node is emptied only if the cluster can spare it.
@Suite struct HistoryTests {
    private let one = NodeID(1)
    private let two = NodeID(2)
    private let three = NodeID(3)

    /// Node 3 is down while nodes 1 and 2 store 20 messages. Then both go down, and node 2 is restored to its state
    /// before these messages.
    ///
    /// - Parameter elections: how many elections nodes 1 and 2 hold after the copy is taken.
    private func restoredWithoutWitness(elections: Int) throws -> (ToyNodes, QueueRecord) {
        let nodes = ToyNodes.withHost()
        let queue = try nodes.queue()
        nodes.cut(three)
        let copy = nodes.records[two]
        for _ in 0..<elections {
            let leader = try #require(nodes.server(of: queue))
            nodes[leader].inspector.transfer(queue.group, to: NodeID(3 - leader))
            nodes.advance(milliseconds: 50)
        }
        nodes.fill(queue, messages: 10)
        nodes.advance(milliseconds: 1_100)
        nodes.fill(queue, messages: 10, generation: 2)
        #expect(nodes.messages(in: queue, on: 1) == 20)
        for node in [one, two] { nodes.cut(node) }
        nodes.records[two] = copy
        for node in ToyNodes.nodes { nodes.restart(node) }
        return (nodes, queue)
    }

    private func has(_ event: ShardEvent, on node: NodeID, in nodes: ToyNodes) -> Bool {
        nodes.events[node, default: []].contains(event)
    }

    /// The three cases are those in which the restored branch has a later, the same or an earlier term.
    @Test(arguments: [0, 1, 4], [false, true])
    func aReturningWitnessSetsItsDataAsideInsteadOfMerging(elections: Int, restartsAgain: Bool) throws {
        let (nodes, queue) = try restoredWithoutWitness(elections: elections)
        nodes.link(two, three)
        nodes.advance(milliseconds: 500)
        let leader = try #require(nodes.server(of: queue))
        // The restored directory writes more frames than the witness remembers.
        for _ in 0..<100 {
            nodes[leader].propose(QueueMachine.tick, to: queue.group)
            nodes.settle()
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
        #expect(nodes[3].replicaState(of: queue.group)?.term == term && nodes.server(of: queue) != 1)
        #expect(has(.historyAbandoned(for: three), on: one, in: nodes))
        #expect(![two, three].contains { has(.historyAbandoned(for: one), on: $0, in: nodes) })
    }

    @Test func branchesWithoutAMajorityWait() throws {
        let (nodes, queue) = try restoredWithoutWitness(elections: 1)
        nodes.link(two, three)
        nodes.advance(milliseconds: 500)
        nodes.cut(two)
        nodes.link(one, three)
        nodes.advance(milliseconds: 2_500)
        #expect(nodes.server(of: queue) == nil)
        #expect(nodes[1].histories.obstacle == .diverged([three]) && nodes[3].histories.obstacle == .diverged([one]))
        #expect(!has(.historyAbandoned(for: three), on: one, in: nodes))
    }

    @Test func aWitnessThatReturnsBeforeAnyElectionKeepsItsMessages() throws {
        let (nodes, queue) = try restoredWithoutWitness(elections: 0)
        nodes.link(two, three)
        nodes.link(one, three)
        nodes.advance(milliseconds: 1_000)
        #expect(nodes.server(of: queue) == 1 && nodes.messages(in: queue, on: 3) == 20)
        #expect(has(.wentBack(node: two, store: ToyNodes.store(two)), on: three, in: nodes))
        #expect(nodes[2].histories.obstacle == .olderCopy)
    }

    @Test func aCopiedDirectoryDoesNotVoteWhileANodeIsMissing() throws {
        let (nodes, queue) = try restoredWithoutWitness(elections: 0)
        nodes[2].histories.startsOnUnverifiedCopy()
        nodes.link(two, three)
        nodes.advance(milliseconds: 2_000)
        #expect(nodes.server(of: queue) == nil && nodes[2].histories.obstacle == .unverifiedCopy([one]))
        nodes.heal(one)
        nodes.advance(milliseconds: 1_000)
        #expect(nodes.messages(in: queue, on: 3) == 20 && !has(.copyVerified, on: two, in: nodes))
    }

    @Test func theCopyOfASingleNodeWaitsForTheNodesThatWereConfiguredSince() {
        let nodes = ToyNodes()
        for node in ToyNodes.nodes { nodes.levels[node] = .newest }
        for shard in nodes.shards { shard.found(members: [ToyNodes.members[0]], now: nodes.now) }
        nodes.cut(one)
        nodes.advance(milliseconds: 100)
        nodes.restart(one)
        nodes[1].histories.startsOnUnverifiedCopy()
        nodes.advance(milliseconds: 2_000)
        #expect(nodes[1].topologyLeader == nil && nodes[1].histories.missingVerifiers == [two, three])
        nodes.heal(one)
        nodes.advance(milliseconds: 2_000)
        #expect(nodes[1].topologyLeader == one && !nodes[1].histories.isOnUnverifiedCopy)
    }

    @Test(arguments: [false, true]) func onlyAMajorityOfCopiesWaitsForAConfiguredStranger(isMajority: Bool) {
        let nodes = ToyNodes.withHost()
        nodes.advance(milliseconds: 1_100)
        let copies = isMajority ? [two, three] : [two]
        for node in copies { nodes.cut(node) }
        for node in copies {
            nodes.restart(node)
            nodes[node.rawValue].histories.startsOnUnverifiedCopy()
        }
        nodes[2].addPeer(NodeID(4))
        for node in copies { nodes.link(one, node) }
        nodes.link(two, three)
        nodes.advance(milliseconds: 500)
        #expect(nodes[2].histories.missingVerifiers == (isMajority ? [NodeID(4)] : []))
        // Node 3 knows of no stranger, and only gives one the time to connect.
        #expect(nodes[3].histories.isOnUnverifiedCopy == isMajority)
        nodes.advance(milliseconds: 500)
        #expect(!nodes[3].histories.isOnUnverifiedCopy)
    }

    @Test func aMovedDirectoryIsVerifiedByAllNodes() throws {
        let nodes = ToyNodes.withHost()
        let queue = try nodes.queue()
        nodes.fill(queue, messages: 5)
        nodes.advance(milliseconds: 1_100)
        nodes.cut(two)
        nodes.restart(two)
        nodes[2].histories.startsOnUnverifiedCopy()
        nodes.heal(two)
        nodes.advance(milliseconds: 500)
        #expect(has(.copyVerified, on: two, in: nodes) && nodes.messages(in: queue, on: 2) == 5)
        nodes.cut(one)
        nodes.advance(milliseconds: 300)
        #expect(nodes.server(of: queue) != nil)
    }

    @Test func anAcceptedCopyJoinsItsWitness() throws {
        let (nodes, queue) = try restoredWithoutWitness(elections: 0)
        nodes[2].lossRecovery.startsOnAcceptedCopy()
        nodes.link(one, two)
        nodes.advance(milliseconds: 1_000)
        #expect(nodes.messages(in: queue, on: 2) == 20 && nodes[2].histories.obstacle == nil)
    }

    private func hasDiverged(_ nodes: ToyNodes) -> Bool {
        nodes.events.values.joined().contains { if case .historiesDiverged = $0 { true } else { false } }
    }

    /// All nodes store ten messages. Then all restart without links, `restored` on accepted copies from before.
    private func accepting(_ restored: [NodeID]) throws -> (ToyNodes, QueueRecord) {
        let nodes = ToyNodes.withHost()
        let queue = try nodes.queue()
        let copies = nodes.records
        nodes.fill(queue, messages: 5)
        nodes.advance(milliseconds: 1_100)
        nodes.fill(queue, messages: 5, generation: 2)
        for node in ToyNodes.nodes { nodes.cut(node) }
        for node in restored { nodes.records[node] = copies[node] }
        for node in ToyNodes.nodes { nodes.restart(node) }
        for node in restored { nodes[node.rawValue].lossRecovery.startsOnAcceptedCopy() }
        return (nodes, queue)
    }

    @Test(arguments: [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]], [0, 1_500])
    func twoAcceptedCopiesJoinTheirWitnessInAnyOrder(linksWithout: [Int], pause: Int) throws {
        let (nodes, queue) = try accepting([one, two])
        for third in linksWithout {
            let pair = ToyNodes.nodes.filter { $0.rawValue != third }
            nodes.link(pair[0], pair[1])
            nodes.advance(milliseconds: pause)
        }
        nodes.advance(milliseconds: 1_500)
        #expect(!hasDiverged(nodes))
        #expect(ToyNodes.nodes.map { nodes.messages(in: queue, on: $0.rawValue) } == [10, 10, 10])
    }

    @Test(arguments: [1, 3] as [UInt16]) func anAcceptedCopyDoesNotSplitTheRunningNodes(first: UInt16) throws {
        let (nodes, queue) = try accepting([two])
        nodes.link(one, three)
        nodes.advance(milliseconds: 1_500)
        nodes.link(two, NodeID(first))
        nodes[try #require(nodes.server(of: queue))].propose(QueueMachine.tick, to: queue.group)
        nodes.advance(milliseconds: 1_500)
        nodes.link(two, NodeID(4 - first))
        nodes.advance(milliseconds: 1_500)
        #expect(!hasDiverged(nodes) && nodes.messages(in: queue, on: 2) == 10)
    }

    /// The witness's disk stalls, so that only node 3, which lacks the messages, can complete a campaign.
    @Test(arguments: [false, true]) func anAcceptedCopyElectsNobodyBehindARunningWitness(isDirect: Bool) throws {
        let (nodes, queue) = try restoredWithoutWitness(elections: 0)
        nodes[2].lossRecovery.startsOnAcceptedCopy()
        nodes.stalled = [one]
        nodes.link(one, isDirect ? two : three)
        nodes.link(two, three)
        nodes.advance(milliseconds: 2_000)
        #expect(nodes.server(of: queue) == nil)
        nodes.release(one)
        nodes.link(one, isDirect ? three : two)
        nodes.advance(milliseconds: 2_000)
        #expect(ToyNodes.nodes.map { nodes.messages(in: queue, on: $0.rawValue) } == [20, 20, 20])
    }

    @Test(arguments: [false, true]) func listsThatCrossAnAcceptanceDoNotDivergeForGood(isNewsLate: Bool) throws {
        let (nodes, queue) = try accepting([two])
        nodes.link(one, three)
        nodes.advance(milliseconds: 1_500)
        let leader = try #require(nodes.server(of: queue))
        let follower = NodeID(4 - leader)
        nodes.delayedLink = isNewsLate ? [NodeID(leader), follower] : [follower, NodeID(leader)]
        // A closed link makes a node send its list at once.
        nodes.cutLink(two, follower)
        nodes.advance(milliseconds: 2)
        nodes.link(two, NodeID(leader))
        nodes[leader].propose(QueueMachine.tick, to: queue.group)
        nodes.advance(milliseconds: 5)
        nodes.link(two, follower)
        nodes.deliverDelayed()
        nodes.advance(milliseconds: 5)
        #expect(hasDiverged(nodes) == isNewsLate)
        #expect(has(.historiesAgree(with: follower), on: two, in: nodes) == isNewsLate)
    }

    @Test func aLaterAcceptanceEndsNoDivergence() throws {
        let (nodes, _) = try restoredWithoutWitness(elections: 1)
        nodes.link(two, three)
        nodes.advance(milliseconds: 500)
        nodes.cut(two)
        nodes.link(one, three)
        nodes.restart(two)
        nodes[2].lossRecovery.startsOnAcceptedCopy()
        nodes.heal(two)
        nodes.advance(milliseconds: 2_500)
        #expect(hasDiverged(nodes))
        #expect(!nodes.events.values.joined().contains { if case .historiesAgree = $0 { true } else { false } })
    }

    @Test func anAcceptedCopyElectsNobodyInATermThatItHasForgotten() throws {
        let (nodes, queue) = try restoredWithoutWitness(elections: 1)
        let forgotten = try #require(nodes[1].replicaState(of: queue.group)?.term)
        nodes[2].lossRecovery.startsOnAcceptedCopy()
        nodes.link(two, three)
        nodes.advance(milliseconds: 1_500)
        #expect(nodes.server(of: queue) == 3)
        #expect(try #require(nodes[3].replicaState(of: queue.group)?.term) > forgotten)
    }

    @Test func anAcceptedCopyDoesNotFoundAQueueAgain() throws {
        let nodes = ToyNodes.withHost()
        nodes.cut(three)
        let copy = nodes.records[one]
        let queue = try nodes.queue()
        nodes.fill(queue, messages: 5)
        for node in [one, two] { nodes.cut(node) }
        nodes.records[one] = copy
        for node in ToyNodes.nodes { nodes.restart(node) }
        nodes[1].lossRecovery.startsOnAcceptedCopy()
        nodes.link(two, three)
        nodes.heal(one)
        nodes.advance(milliseconds: 3_000)
        #expect(ToyNodes.nodes.map { nodes.messages(in: queue, on: $0.rawValue) } == [5, 5, 5])
    }

    @Test func aWitnessThatMissesAnAcceptanceStillDiverges() throws {
        let (nodes, _) = try restoredWithoutWitness(elections: 0)
        nodes[2].lossRecovery.startsOnAcceptedCopy()
        nodes.link(two, three)
        nodes.advance(milliseconds: 1_500)
        nodes.heal(one)
        #expect([two, three].allSatisfy { has(.historiesDiverged(from: $0), on: one, in: nodes) })
    }

    @Test func aSecondNodeIsNotEmptiedWhileTheFirstIsRefilled() throws {
        let nodes = ToyNodes.withHost()
        try #require(nodes.declareQueue() != nil)
        nodes.advance(milliseconds: 50)
        nodes.loseDisk(of: three, newStore: StoreID(high: 8, low: 3))
        nodes.stalled = [three]
        nodes.heal(three)
        let process = try #require(nodes.identities[two])
        nodes[1].rollbacks.rewound(process)
        #expect(
            nodes[1].rollbacks.verdict(on: process, found: StoreMark(incarnation: Incarnation(0), frame: 0)) == .isOlder
        )
    }

    @Test func historiesMergeIntoChainsOnly() {
        let store = ToyNodes.store(two)
        func history(_ starts: [(incarnation: UInt32, previous: UInt32, found: UInt64, frame: UInt64)])
            -> StartHistories
        {
            var result = StartHistories()
            for (incarnation, previous, found, frame) in starts {
                var start = StoreStart(
                    incarnation: Incarnation(incarnation), nonce: previous,
                    found: StoreMark(incarnation: Incarnation(previous), frame: found))
                start.frame = frame
                result.add(start, on: store)
            }
            return result
        }
        let witness = history([(10, 5, 40, 90)])
        #expect(witness.merged(with: history([(10, 5, 40, 50), (20, 10, 90, 95)]))?[store].map(\.frame) == [90, 95])
        #expect(witness.merged(with: history([(20, 10, 89, 200), (30, 20, 200, 210)])) == nil, "fewer frames")
        #expect(witness.merged(with: history([(20, 5, 100, 100)])) == nil, "a start that it does not know of")
        #expect(witness.merged(with: history([(10, 4, 40, 90)])) == nil, "the same incarnation twice")
        let many = history((1...100).map { ($0, $0 - 1, 1, 1) })
        #expect(many[store].count == StartHistories.startLimit)
        var metadata = ReplicaMetadata(.none)
        metadata.histories = many
        #expect((try? ReplicaMetadata(decoding: metadata.encoded())) == metadata)
    }
}
