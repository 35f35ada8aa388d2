import Primitives
import Replication
import Testing
import Topology

/// A cluster in the middle of a rolling upgrade: node 3 is the last one of the older release.
@Suite struct MixedReleaseTests {
    private let nodes = ToyNodes()
    private let vhost = TopologyCommand.putVirtualHost(VirtualHostRecord(name: "v"))
    /// RabbitMQ's hash of test12 by MD5.
    private let newer = TopologyCommand.putUser(
        UserRecord(name: "u", passwordHash: PasswordHash(base64: "kI3GChNpte2FApYFXScl+0dIluk=")))

    init() {
        nodes.levels = [NodeID(1): .newest, NodeID(2): .newest]
        nodes.found()
        nodes.advance(milliseconds: 50)
    }

    private func outcome(_ command: TopologyCommand, at node: UInt16) -> TopologyOutcome? {
        let id = nodes[node].propose(command, now: nodes.now)
        nodes.runUntilIdle()
        return nodes.applied[NodeID(node)]?.first { $0.request == id }?.outcome
    }

    private var levels: [FeatureLevel] { [1, 2, 3].map { nodes[$0].topology.featureLevel } }

    @Test func newCommandsWaitForTheLastNode() {
        let log = nodes.topology(of: 1)?.lastIndex
        let reason =
            "upgrade all nodes first: 'password_hashing_algorithms' requires support on every node, and node 3 "
            + "runs an older release"
        for node: UInt16 in [1, 2] { #expect(outcome(newer, at: node) == .invalid(reason)) }
        #expect(nodes.topology(of: 1)?.lastIndex == log, "an older node was sent what it does not know")
        #expect(outcome(vhost, at: 2) == .done && levels == [.first, .first, .first])
        nodes.cut(NodeID(3))
        nodes.levels[NodeID(3)] = .newest
        nodes.heal(NodeID(3))
        nodes.advance(milliseconds: 50)
        #expect(levels == [.newest, .newest, .newest])
        #expect(nodes.events[NodeID(1)]?.count { $0 == .featureLevelRaised(.newest) } == 1)
        #expect(outcome(newer, at: 2) == .done)
    }

    /// A node that has never connected may run any release.
    @Test func neverSeenNodeCountsAsOlderRelease() {
        let nodes = ToyNodes()
        nodes.levels = [NodeID(1): .newest, NodeID(2): .newest, NodeID(3): .newest]
        nodes.cut.insert(NodeID(3))
        nodes.found(without: NodeID(3))
        nodes.advance(milliseconds: 500)
        #expect(nodes[1].topology.featureLevel == .first)
        let id = nodes[1].propose(newer, now: nodes.now)
        nodes.runUntilIdle()
        guard case .invalid = nodes.applied[NodeID(1)]?.first(where: { $0.request == id })?.outcome else {
            Issue.record("the command was applied")
            return
        }
        nodes.heal(NodeID(3))
        nodes.advance(milliseconds: 500)
        #expect([1, 2, 3].map { nodes[$0].topology.featureLevel } == [.newest, .newest, .newest])
        #expect(Set([1, 2, 3].map { nodes[$0].topology.stateHash() }).count == 1)
    }

    /// A node that is down may come back with its older release. A later leader must raise the level once it can.
    @Test func theLevelWaitsForNodesThatAreDown() {
        nodes.cut(NodeID(1))
        nodes.advance(milliseconds: 500)
        nodes.levels[NodeID(3)] = .newest
        if let upgraded = nodes.identities[NodeID(3)] { nodes[2].peerLinkUp(upgraded, now: nodes.now) }
        nodes.advance(milliseconds: 500)
        #expect(levels == [.first, .first, .first])
        nodes.heal(NodeID(1))
        nodes.advance(milliseconds: 500)
        #expect(levels == [.newest, .newest, .newest])
    }
}
