import Primitives
import Replication
import Testing
import Topology

/// `SnapshotTaker`, `SnapshotSender`, `SnapshotReceiver` and `SnapshotJobs`, with the metadata as their state.
@Suite struct SnapshotTransferTests {
    private let follower = NodeID(3)

    /// Returns a cluster whose leader has compacted entries that the cut-off node 3 lacks.
    private func compactedCluster(inlineStateLimit: Int = 1 << 20) throws -> ToyNodes {
        var configuration = ToyNodes.frequentSnapshots
        configuration.inlineStateLimit = inlineStateLimit
        let nodes = ToyNodes.withVirtualHost(configuration)
        nodes.cut(follower)
        for _ in 0..<300 {
            _ = nodes[1].propose(.putVirtualHost(VirtualHostRecord(name: "later")), now: nodes.now)
            nodes.advance(milliseconds: 5)
        }
        try #require(nodes[1].inspector.base(of: .topology) > nodes[3].topologyApplied)
        return nodes
    }

    private func installations(_ nodes: ToyNodes) -> Int {
        nodes.events[follower, default: []].count { if case .snapshotInstalled = $0 { true } else { false } }
    }

    @Test(arguments: [0, 1 << 20])
    func followerBehindCompactedLogInstallsOneSnapshot(inlineStateLimit: Int) throws {
        let nodes = try compactedCluster(inlineStateLimit: inlineStateLimit)
        nodes.heal(follower)
        nodes.advance(milliseconds: 500)
        #expect(installations(nodes) == 1)
        #expect(nodes[3].topologyApplied == nodes[1].topologyApplied)
    }

    @Test func aSnapshotTakesEffectOnlyWhenItIsDurable() throws {
        let nodes = try compactedCluster()
        nodes.stalled = [follower]
        nodes.heal(follower)
        nodes.advance(milliseconds: 500)
        #expect(installations(nodes) == 0 && nodes[3].topology.virtualHost("later") == nil)
        nodes.release(follower)
        nodes.advance(milliseconds: 500)
        #expect(installations(nodes) == 1 && nodes[3].topology.virtualHost("later") != nil)
    }
}
