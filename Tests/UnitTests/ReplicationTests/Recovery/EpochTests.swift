import LogStore
import PeerLink
import Primitives
import QuorumQueue
import Replication
import Testing
import Topology

/// A forced recovery keeps the longest logs, reuses no term or ID, and never merges diverged logs. A "copy" is a
/// directory restored from a backup. A "witness" is a node that saw writes which a copy lacks.
@Suite struct EpochTests {
    private let one = NodeID(1)
    private let two = NodeID(2)
    private let three = NodeID(3)

    private func epochs(_ nodes: ToyNodes) -> [UInt16] { nodes.shards.map(\.epoch.range.number) }

    private func messageCounts(_ queue: QueueRecord, _ nodes: ToyNodes) -> [Int?] {
        ToyNodes.nodes.map { nodes.messages(in: queue, on: $0.rawValue) }
    }

    /// Stores ten messages on all nodes and restarts the nodes without links. The `restored` nodes run `warren recover`
    /// on a copy that predates the messages.
    private func recoveringCluster(_ restored: [NodeID]) throws -> (ToyNodes, QueueRecord) {
        let nodes = ToyNodes.withVirtualHost()
        let queue = try nodes.queue()
        let copies = nodes.records
        nodes.fill(queue, messages: 5)
        nodes.advance(milliseconds: 1_100)
        nodes.fill(queue, messages: 5, generation: 2)
        for node in ToyNodes.nodes { nodes.cut(node) }
        for node in restored { nodes.records[node] = copies[node] }
        for node in ToyNodes.nodes { restored.contains(node) ? nodes.recover(node) : nodes.restart(node) }
        return (nodes, queue)
    }

    @Test(arguments: [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]], [0, 1_000])
    func twoRecoveredCopiesKeepWitnessMessagesInAnyLinkOrder(linksWithout: [Int], pause: Int) throws {
        let (nodes, queue) = try recoveringCluster([one, two])
        for third in linksWithout {
            let pair = ToyNodes.nodes.filter { $0.rawValue != third }
            nodes.link(pair[0], pair[1])
            nodes.advance(milliseconds: pause)
        }
        nodes.announceStarts()
        nodes.advance(milliseconds: 500)
        #expect(!nodes.hasDiverged && epochs(nodes) == [1, 1, 1] && messageCounts(queue, nodes) == [10, 10, 10])
    }

    @Test func recoveredCopiesWithoutIntactVoterWaitForAllNodes() throws {
        let (nodes, queue) = try recoveringCluster([one, two])
        nodes.link(one, two)
        nodes.advance(milliseconds: 5_000)
        #expect(epochs(nodes) == [0, 0, 0] && nodes.servingLeader(of: queue) == nil)
        #expect(nodes.events[one]?.last == .awaitsSurvivors([three]))
    }

    @Test(arguments: [1, 3] as [UInt16]) func recoveredCopyDoesNotMakeRunningNodesDiverge(first: UInt16) throws {
        let (nodes, queue) = try recoveringCluster([two])
        nodes.link(one, three)
        nodes.advance(milliseconds: 1_500)
        nodes.link(two, NodeID(first))
        nodes[try #require(nodes.servingLeader(of: queue))].propose(QueueMachine.tick, to: queue.group)
        nodes.advance(milliseconds: 4_000)
        nodes.link(two, NodeID(4 - first))
        nodes.advance(milliseconds: 1_500)
        #expect(!nodes.hasDiverged && epochs(nodes) == [1, 1, 1] && messageCounts(queue, nodes) == [10, 10, 10])
    }

    /// The witness's disk stalls, so that only node 3, which lacks the messages, can complete a campaign.
    @Test(arguments: [false, true]) func recoveredCopyElectsNoNodeThatLagsRunningWitness(isDirect: Bool) throws {
        let (nodes, queue) = try ToyNodes.restoredWhileThirdNodeWasDown(elections: 0)
        nodes.recover(two)
        nodes.stalled = [one]
        nodes.link(one, isDirect ? two : three)
        nodes.link(two, three)
        nodes.advance(milliseconds: 4_000)
        #expect(nodes.servingLeader(of: queue) == nil)
        nodes.release(one)
        nodes.link(one, isDirect ? three : two)
        nodes.advance(milliseconds: 2_000)
        #expect(messageCounts(queue, nodes) == [20, 20, 20])
    }

    @Test func intactVoterContinuesInNewEpochWithoutAbsentWitness() throws {
        let (nodes, queue) = try ToyNodes.restoredWhileThirdNodeWasDown(elections: 1)
        nodes.recover(two)
        nodes.link(two, three)
        nodes.advance(milliseconds: 4_000)
        #expect(nodes.servingLeader(of: queue) == 3)
        #expect(try #require(nodes[3].replicaState(of: queue.group)?.term) > EpochRange(number: 1).termFloor)
        nodes.heal(one)
        #expect([two, three].allSatisfy { nodes.events[one, default: []].contains(.historiesDiverged(from: $0)) })
    }

    @Test func absentNodeThatSawNoLostWritesKeepsItsData() throws {
        let (nodes, queue) = try ToyNodes.restoredWhileThirdNodeWasDown(elections: 0)
        nodes.recover(two)
        nodes.link(one, two)
        nodes.advance(milliseconds: 5_000)
        try #require(epochs(nodes) == [1, 1, 0])
        nodes.heal(three)
        nodes.advance(milliseconds: 2_000)
        #expect(!nodes.hasDiverged && epochs(nodes) == [1, 1, 1] && messageCounts(queue, nodes) == [20, 20, 20])
    }

    @Test func unverifiedCopyDoesNotCountAsIntactVoter() throws {
        let (nodes, queue) = try ToyNodes.restoredWhileThirdNodeWasDown(elections: 0)
        nodes.recover(two)
        nodes[3].verifier.begin()
        nodes.link(two, three)
        nodes.advance(milliseconds: 4_000)
        #expect(epochs(nodes) == [0, 0, 0])
        nodes.heal(one)
        nodes.advance(milliseconds: 2_000)
        #expect(messageCounts(queue, nodes) == [20, 20, 20])
    }

    @Test func aSecondRecoveryKeepsTheLongestLogOfTheFirst() throws {
        let (nodes, queue) = try recoveringCluster([one, two])
        nodes.recover(three)
        for node in ToyNodes.nodes { nodes.heal(node) }
        for _ in 0..<100 where epochs(nodes) != [1, 1, 1] { nodes.advance(milliseconds: 1) }
        nodes.cut(three)
        nodes.advance(milliseconds: 1_000)
        nodes.recover(three)
        nodes.heal(three)
        nodes.announceStarts()
        nodes.advance(milliseconds: 2_000)
        #expect(epochs(nodes) == [2, 2, 2] && messageCounts(queue, nodes) == [10, 10, 10])
    }

    @Test func recoveredCopyDoesNotRecreateExistingQueue() throws {
        let nodes = ToyNodes.withVirtualHost()
        nodes.cut(three)
        let copy = nodes.records[one]
        let queue = try nodes.queue()
        nodes.fill(queue, messages: 5)
        for node in [one, two] { nodes.cut(node) }
        nodes.records[one] = copy
        for node in [two, three] { nodes.restart(node) }
        nodes.recover(one)
        nodes.link(two, three)
        nodes.heal(one)
        nodes.advance(milliseconds: 3_000)
        #expect(messageCounts(queue, nodes) == [5, 5, 5])
    }

    @Test func newQueuesGetIDsThatNoEarlierEpochHad() throws {
        let (nodes, _) = try recoveringCluster(ToyNodes.nodes)
        for node in ToyNodes.nodes { nodes.heal(node) }
        nodes.announceStarts()
        let queue = try #require(nodes.declareQueue("new"))
        nodes.advance(milliseconds: 50)
        #expect(queue.id > EpochRange(number: 1).idFloor && nodes.servingLeader(of: queue) == 1)
    }

    @Test func aNodeThatCrashesBeforeItStoresTheEpochEntersItLater() throws {
        let (nodes, queue) = try recoveringCluster([one, two])
        let before = nodes.records[two]
        for node in ToyNodes.nodes { nodes.heal(node) }
        nodes.stalled = [two]
        nodes.advance(milliseconds: 50)
        try #require(epochs(nodes) == [1, 1, 1])
        nodes.cut(two)
        nodes.stalled = []
        nodes.records[two] = before
        nodes.restart(two)
        nodes.heal(two)
        #expect(!nodes.hasDiverged && epochs(nodes) == [1, 1, 1] && nodes.messages(in: queue, on: 3) != nil)
    }

    @Test func twoRecoveriesFromOneCopyNeverMerge() throws {
        let (nodes, _) = try recoveringCluster([])
        let copies = nodes.records
        for node in ToyNodes.nodes { nodes.recover(node) }
        for node in ToyNodes.nodes { nodes.heal(node) }
        nodes.announceStarts()
        let fromFirst = nodes.records[three]
        for node in ToyNodes.nodes { nodes.cut(node) }
        nodes.records = copies
        for node in ToyNodes.nodes { nodes.recover(node) }
        for node in ToyNodes.nodes { nodes.heal(node) }
        nodes.announceStarts()
        try #require(!nodes.hasDiverged && epochs(nodes) == [1, 1, 1])
        nodes.cut(three)
        nodes.records[three] = fromFirst
        nodes.restart(three)
        nodes.heal(three)
        #expect(nodes.events[one, default: []].contains(.historiesDiverged(from: three)))
    }

    @Test func aReleaseBelowTheClustersLevelIsRefusedAfterARecovery() throws {
        let (nodes, _) = try recoveringCluster([one])
        for node in ToyNodes.nodes { nodes.heal(node) }
        nodes.advance(milliseconds: 1_000)
        let peer = try #require(nodes.identities[two])
        let refusal = PeerAdmission(nodes[1]).refusal(
            of: peer, positionAtStartup: nil, level: .floor, heard: [], isRolledBack: false)
        #expect(refusal?.code == .retired)
    }
}
