import LogStore
import Primitives
import QueueHost
import Replication
import Testing
import Topology

/// The metadata log is compacted like a queue's log, and a node that was disconnected gets a snapshot.
@Suite struct TopologySnapshotTests {
    /// Returns a cluster in which node 3 has reconnected after the leader compacted its log. With an `inlineStateLimit`
    /// of 0, all snapshots are encoded and decoded in the background.
    private func clusterAfterRejoin(inlineStateLimit: Int) -> ToyNodes {
        var configuration = ToyNodes.frequentSnapshots
        configuration.inlineStateLimit = inlineStateLimit
        let nodes = ToyNodes(configuration)
        nodes.found()
        nodes.advance(milliseconds: 50)
        propose(.putVirtualHost(VirtualHostRecord(name: "gone")), nodes)
        nodes.cut(NodeID(3))
        propose(.deleteVirtualHost("gone"), nodes)
        for number in 1...40 {
            propose(.putVirtualHost(VirtualHostRecord(name: "v\(number)")), nodes)
            propose(.deleteVirtualHost("v\(number)"), nodes)
        }
        propose(.putVirtualHost(VirtualHostRecord(name: "kept")), nodes)
        nodes.advance(milliseconds: 2_000)
        propose(.putVirtualHost(VirtualHostRecord(name: "late")), nodes)
        nodes.advance(milliseconds: 600)
        nodes.heal(NodeID(3))
        nodes.advance(milliseconds: 1_000)
        return nodes
    }

    private func propose(_ command: TopologyCommand, _ nodes: ToyNodes) {
        _ = nodes[1].propose(command, now: nodes.now)
        nodes.runUntilIdle()
    }

    private func tookSnapshot(_ node: UInt16, _ nodes: ToyNodes) -> Bool {
        nodes.events[NodeID(node), default: []].contains {
            if case .snapshotTaken(.topology, _) = $0 { true } else { false }
        }
    }

    private func installedSnapshot(_ node: UInt16, _ nodes: ToyNodes) -> Bool {
        nodes.events[NodeID(node), default: []].contains {
            if case .snapshotInstalled(.topology, _, NodeID(1)) = $0 { true } else { false }
        }
    }

    @Test(arguments: [0, 1 << 20])
    func disconnectedNodeCatchesUpFromSnapshot(inlineStateLimit: Int) {
        let nodes = clusterAfterRejoin(inlineStateLimit: inlineStateLimit)
        #expect(tookSnapshot(1, nodes) && tookSnapshot(2, nodes))
        #expect(installedSnapshot(3, nodes) && !installedSnapshot(2, nodes))
        #expect(nodes[3].topology.virtualHosts.map(\.name) == ["kept", "late"])
        #expect([1, 2, 3].map { nodes[$0].topology.stateHash() }.allSatisfy { $0 == nodes[1].topology.stateHash() })
    }

    /// Observers must learn what was deleted, and that anything else may have changed.
    @Test func installedSnapshotReportsDeletionsAndReplacement() {
        let nodes = clusterAfterRejoin(inlineStateLimit: 0)
        let replacement = nodes.applied[NodeID(3), default: []].last { $0.changes.contains(.replaced) }
        #expect(replacement?.changes == [.virtualHostDeleted("gone"), .replaced])
        #expect(replacement?.request == TopologyRequestID.none)
    }

    /// A crash may occur after the snapshot mark is written and before the resulting removals are.
    @Test func restartRemovesQueuesThatSnapshotShowsAsDeleted() throws {
        let configuration = ToyNodes.frequentSnapshots
        let nodes = ToyNodes(configuration)
        nodes.found()
        nodes.advance(milliseconds: 50)
        propose(.putVirtualHost(VirtualHostRecord(name: "v")), nodes)
        let group = try #require(nodes.declareQueue()?.group)
        propose(.deleteQueue(vhost: "v", name: "q", expected: nil), nodes)
        for number in 1...40 {
            propose(.putVirtualHost(VirtualHostRecord(name: "v\(number)")), nodes)
            propose(.deleteVirtualHost("v\(number)"), nodes)
        }
        nodes.advance(milliseconds: 2_000)
        let snapshot = try #require(nodes.topologySnapshot(of: NodeID(2)))
        #expect(snapshot.index.rawValue > group.rawValue + 1)
        let created = GroupDescriptor(members: ToyNodes.members, preferredLeader: NodeID(1)).encoded()
        let groups = [(GroupID.topology, snapshot), (group, nil)].map { group, snapshot in
            RecoveredGroup(
                group: group, term: Term(1), vote: nil, created: created, configuration: nil, snapshot: snapshot,
                entries: [])
        }
        let restartedShard = Shard(
            node: NodeID(2), peers: [NodeID(1), NodeID(3)],
            recovered: RecoveredDirectory(
                directoryID: ToyNodes.directoryID(NodeID(2)), incarnation: Incarnation(2), isFresh: false,
                mayVote: true,
                groups: groups, removedGroups: []),
            configuration: configuration, services: [QueueService.self], seed: 1, now: nodes.now)
        #expect(restartedShard.groups == [.topology])
        let records = restartedShard.flush(now: nodes.now, wall: .zero).records
        #expect(
            records.contains {
                if case .groupRemoved(group, snapshot.index) = $0 { true } else { false }
            })
    }

    @Test func replicationContinuesAfterInstalledSnapshot() {
        let nodes = clusterAfterRejoin(inlineStateLimit: 1 << 20)
        propose(.putVirtualHost(VirtualHostRecord(name: "after")), nodes)
        #expect(nodes[3].topology.virtualHost("after") != nil)
        #expect(nodes.topology(of: 3)?.applied == nodes.topology(of: 1)?.applied)
    }
}
