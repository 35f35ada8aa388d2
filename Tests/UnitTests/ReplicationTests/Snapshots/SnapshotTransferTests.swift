import Primitives
import Replication
import Testing
import Topology

/// `SnapshotTaker`, `SnapshotSender`, `SnapshotReceiver` and `SnapshotJobs`, with the metadata as their state.
@Suite struct SnapshotTransferTests {
    private let follower = NodeID(3)

    /// Returns a cluster whose leader has compacted entries that the cut-off node 3 lacks.
    private func compacted(inlineStateLimit: Int = 1 << 20) throws -> ToyNodes {
        var configuration = ToyNodes.snapshotsOften
        configuration.inlineStateLimit = inlineStateLimit
        let toys = ToyNodes.withHost(configuration)
        toys.cut(follower)
        for _ in 0..<300 {
            _ = toys[1].propose(.putVirtualHost(VirtualHostRecord(name: "later")), now: toys.now)
            toys.advance(milliseconds: 5)
        }
        try #require(toys[1].inspector.base(of: .topology) > toys[3].topologyApplied)
        return toys
    }

    private func installations(_ toys: ToyNodes) -> Int {
        toys.events[follower, default: []].count { if case .snapshotInstalled = $0 { true } else { false } }
    }

    @Test(arguments: [0, 1 << 20])
    func aFollowerBehindTheLogInstallsOneSnapshot(inlineStateLimit: Int) throws {
        let toys = try compacted(inlineStateLimit: inlineStateLimit)
        toys.heal(follower)
        toys.advance(milliseconds: 500)
        #expect(installations(toys) == 1)
        #expect(toys[3].topologyApplied == toys[1].topologyApplied)
    }

    @Test func aSnapshotTakesEffectOnlyWhenItIsDurable() throws {
        let toys = try compacted()
        toys.stalled = [follower]
        toys.heal(follower)
        toys.advance(milliseconds: 500)
        #expect(installations(toys) == 0 && toys[3].topology.virtualHost("later") == nil)
        toys.release(follower)
        toys.advance(milliseconds: 500)
        #expect(installations(toys) == 1 && toys[3].topology.virtualHost("later") != nil)
    }
}
