import Primitives
import Replication
import Testing
import Topology

/// A cluster in the middle of a rolling upgrade: node 3 is the last one of the older release.
@Suite struct MixedReleaseTests {
    private let nodes = ToyNodes()
    private let vhost = TopologyCommand.putVirtualHost(VirtualHostRecord(name: "v"))

    init() {
        nodes.levels = [NodeID(3): .floor]
        nodes.found()
        nodes.advance(milliseconds: 50)
    }

    private func outcome(_ command: TopologyCommand, at node: UInt16) -> TopologyOutcome? {
        let id = nodes[node].propose(command, now: nodes.now)
        nodes.runUntilIdle()
        return nodes.applied[NodeID(node)]?.first { $0.request == id }?.outcome
    }

    private var levels: [FeatureLevel] { [1, 2, 3].map { nodes[$0].topology.featureLevel } }

    @Test func newFeaturesWaitForTheLastNode() {
        let reason =
            "upgrade all nodes first: 'consistent_backups' requires support on every node, and node 3 "
            + "runs an older release"
        for node: UInt16 in [1, 2] { #expect(nodes[node].blockingReason(to: .consistentBackups) == reason) }
        #expect(outcome(vhost, at: 2) == .done && levels == [.floor, .floor, .floor])
        nodes.cut(NodeID(3))
        nodes.levels[NodeID(3)] = .newest
        nodes.heal(NodeID(3))
        nodes.advance(milliseconds: 50)
        #expect(levels == [.newest, .newest, .newest])
        #expect(nodes.events[NodeID(1)]?.count { $0 == .featureLevelRaised(.newest) } == 1)
        #expect(nodes[2].blockingReason(to: .consistentBackups) == nil)
    }

    /// A node that has never connected may run the previous release.
    @Test func neverSeenNodeCountsAsOlderRelease() {
        let nodes = ToyNodes()
        nodes.cut.insert(NodeID(3))
        nodes.found(without: NodeID(3))
        nodes.advance(milliseconds: 500)
        #expect(nodes[1].topology.featureLevel == .floor)
        nodes.heal(NodeID(3))
        nodes.advance(milliseconds: 500)
        #expect([1, 2, 3].map { nodes[$0].topology.featureLevel } == [.newest, .newest, .newest])
        #expect(Set([1, 2, 3].map { nodes[$0].topology.stateHash() }).count == 1)
    }

    /// At the first level, the metadata would refuse this command.
    @Test(arguments: [1, 2] as [UInt16]) func aRequestFromBeforeTheFloorIsAppliedAfterIt(node: UInt16) {
        let nodes = ToyNodes()
        nodes.stalled = Set(ToyNodes.nodes)
        nodes.found()
        let md5 = UserRecord(name: "u", passwordHash: PasswordHash(base64: "kI3GChNpte2FApYFXScl+0dIluk="))
        let id = nodes[node].propose(.putUser(md5), now: nodes.now)
        nodes.runUntilIdle()
        #expect(!nodes[node].topology.hasReachedFloor)
        for node in ToyNodes.nodes { nodes.release(node) }
        nodes.advance(milliseconds: 500)
        #expect(nodes.applied[NodeID(node)]?.filter { $0.request == id }.map(\.outcome) == [.done])
    }

    /// A node that is down may come back with its older release. A later leader must raise the level once it can.
    @Test func theLevelWaitsForNodesThatAreDown() {
        nodes.cut(NodeID(1))
        nodes.advance(milliseconds: 500)
        nodes.levels[NodeID(3)] = .newest
        if let upgraded = nodes.identities[NodeID(3)] { nodes[2].peerLinkUp(upgraded, now: nodes.now) }
        nodes.advance(milliseconds: 500)
        #expect(levels == [.floor, .floor, .floor])
        nodes.heal(NodeID(1))
        nodes.advance(milliseconds: 500)
        #expect(levels == [.newest, .newest, .newest])
    }
}
