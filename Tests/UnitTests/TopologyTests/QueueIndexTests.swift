import Primitives
import Testing
import Topology

/// The indexes over queues are derived state: they follow every change and are rebuilt from a snapshot.
@Suite struct QueueIndexTests {
    private func owner(_ connection: UInt64) -> ConnectionOwner {
        ConnectionOwner(node: NodeID(1), incarnation: Incarnation(1), connection: connection)
    }

    @Test func listsAreOrderedByNameOrByRank() {
        var harness = Harness.bootstrapped()
        for name in ["d", "b", "e", "a", "c"] { harness.apply(.declareQueue(.quorum(name))) }
        let index = QueueIndex(harness.topology)
        let all = index.items { _ in true }
        let byName = index.items(by: .virtualHostThenName) { $0 == "/" }
        let hidden = index.items { $0 != "/" }
        #expect(byName.map(\.name) == ["a", "b", "c", "d", "e"])
        #expect(hidden.isEmpty)
        let ranks: [GroupID: Double] = [all[0].group: 2, all[1].group: 2, all[3].group: 0, all[4].group: -1]
        #expect(all.sorted(byRanks: ranks).map(\.name) == ["c", "e", "a", "d", "b"])
        #expect(all.placementCounts == [[1, 2, 3].map { QueueReplica(node: NodeID($0), since: 0) }: 5])
    }

    @Test func exclusiveQueuesAreFoundByTheirConnection() throws {
        var harness = Harness.bootstrapped()
        for (name, connection) in [("c", 1), ("other", 2), ("a", 1), ("b", 1)] {
            harness.apply(.declareQueue(.exclusive(name, connection: UInt64(connection))))
        }
        harness.apply(.deleteQueue(vhost: "/", name: "a", expected: nil))
        for topology in [harness.topology, try harness.restored()] {
            #expect(topology.exclusiveQueues(of: owner(1)).map(\.name) == ["c", "b"])
        }
        harness.apply(.connectionClosed(owner(1)))
        #expect(harness.topology.queues.map(\.name) == ["other"])
        harness.apply(.nodeLost(NodeID(1), Incarnation(1)))
        #expect(harness.topology.exclusiveQueues(of: owner(2)).isEmpty)
    }

    @Test func preferredLeadersAreCounted() throws {
        var harness = Harness.bootstrapped()
        harness.apply(.raiseFeatureLevel(.newest))
        func counts(_ topology: Topology) -> [Int] { [1, 2, 3].map { topology.queueCount(preferring: NodeID($0)) } }
        let groups = ["a", "b", "c"].compactMap { harness.declareQueue($0) }
        harness.apply(.declareQueue(.exclusive("e", connection: 1)))
        harness.apply(.setQueueMembers(groups[0].rawValue, [NodeID(2), NodeID(3)], preferredLeader: NodeID(3)))
        harness.apply(.deleteQueue(vhost: "/", name: "b", expected: nil))
        #expect(counts(harness.topology) == [0, 1, 1])
        #expect(counts(try harness.restored()) == [0, 1, 1])
        harness.apply(.deleteVirtualHost("/"))
        #expect(counts(harness.topology) == [0, 0, 0])
    }
}
