import Primitives
import Testing
import Topology

/// A replaced data directory may return as long as some queue may still depend on it.
@Suite struct ReturningStoreTests {
    private static let node = NodeID(2)
    private static let old = DirectoryID(high: 1, low: 2)
    private static let new = DirectoryID(high: 9, low: 2)

    /// Three nodes, each with its data directory.
    private static func registeredCluster() -> Harness {
        var harness = Harness.bootstrapped()
        harness.apply(.raiseFeatureLevel(.newest))
        for node in UInt16(1)...3 {
            harness.apply(
                .registerNode(
                    NodeRecord(
                        id: NodeID(node), name: "n\(node)", directoryID: DirectoryID(high: 1, low: UInt64(node)),
                        peerAddress: "",
                        clientAddress: "", managementAddress: "")))
        }
        return harness
    }

    /// Three nodes and two queues, after node 2's data directory has been replaced.
    private static func clusterWithReplacedDisk() throws -> (harness: Harness, queues: [UInt64]) {
        var harness = registeredCluster()
        let groups = ["a", "b"].map { harness.declareQueue($0) }
        let queues = try groups.map { try #require($0).rawValue }
        #expect(harness.apply(.replaceDirectory(node, old, by: new)) == .done)
        return (harness, queues)
    }

    @Test func directoryIsRetiredWhenNoQueueDependsOnIt() throws {
        var (harness, queues) = try ReturningStoreTests.clusterWithReplacedDisk()
        let node = ReturningStoreTests.node
        let old = ReturningStoreTests.old
        #expect(harness.topology.isReplaced(old, of: node) && !harness.topology.isRetired(old, of: node))
        #expect(harness.topology.hasDependentQueues(old))
        #expect(harness.changes(.directoryLeft(old, queues: [queues[0]])) == [])
        #expect(harness.changes(.directoryLeft(old, queues: queues)) == [.directoryRetired(node, old)])
        #expect(harness.topology.isRetired(old, of: node) && harness.topology.returningDirectories.isEmpty)
        // The command is still valid, but nodes now refuse the directory unless the metadata group depends on it.
        #expect(harness.apply(.replaceDirectory(node, ReturningStoreTests.new, by: old)) == .done)
    }

    @Test func directoryCanReturnBeforeItIsRetired() throws {
        var (harness, queues) = try ReturningStoreTests.clusterWithReplacedDisk()
        let node = ReturningStoreTests.node
        let old = ReturningStoreTests.old
        let new = ReturningStoreTests.new
        harness.apply(.directoryLeft(old, queues: [queues[0]]))
        #expect(harness.changes(.replaceDirectory(node, new, by: old)) == [.directoryReplaced(node, by: old)])
        #expect(harness.topology.directoryID(of: node) == old && !harness.topology.isReplaced(old, of: node))
        // Queues may now depend on the directory that had replaced it.
        #expect(harness.topology.isReplaced(new, of: node) && harness.topology.hasDependentQueues(new))
        #expect(try harness.restored().stateHash() == harness.topology.stateHash())
    }

    @Test func deletedQueuesDoNotDependOnTheDirectory() throws {
        var (harness, _) = try ReturningStoreTests.clusterWithReplacedDisk()
        for name in ["a", "b"] { harness.apply(.deleteQueue(vhost: "/", name: name, expected: nil)) }
        #expect(harness.topology.isRetired(ReturningStoreTests.old, of: ReturningStoreTests.node))
    }

    @Test func directoriesAreRetiredWhenAnOperatorReplacesTheNode() throws {
        var (harness, _) = try ReturningStoreTests.clusterWithReplacedDisk()
        let node = ReturningStoreTests.node
        let new = ReturningStoreTests.new
        harness.apply(.replaceDirectory(node, new, by: new.awaited))
        #expect(harness.topology.isRetired(new, of: node))
        #expect(harness.topology.isRetired(ReturningStoreTests.old, of: node))
    }

    /// If its other replicas are not a majority, a queue has no leader to report that it has left the directory.
    @Test func queueWithoutAnotherMajorityDoesNotCountAsDependent() throws {
        var harness = ReturningStoreTests.registeredCluster()
        var pair = QueueDeclaration.quorum("pair")
        pair.placement = .quorum(members: [NodeID(1), NodeID(2)], preferredLeader: NodeID(1))
        harness.apply(.declareQueue(pair))
        let node = ReturningStoreTests.node
        let old = ReturningStoreTests.old
        harness.apply(.replaceDirectory(node, old, by: ReturningStoreTests.new))
        #expect(!harness.topology.isRetired(old, of: node) && !harness.topology.hasDependentQueues(old))
    }

    /// This happens when two lines of a node list are swapped.
    @Test func directoryOfOneNodeIsRefusedForAnother() throws {
        var (harness, _) = try ReturningStoreTests.clusterWithReplacedDisk()
        let third = DirectoryID(high: 1, low: 3)
        guard
            case .invalid(let reason) = harness.apply(
                .replaceDirectory(NodeID(1), DirectoryID(high: 1, low: 1), by: third))
        else {
            Issue.record("node 1 was given node 3's directory")
            return
        }
        #expect(reason.contains("belongs to node n3"))
    }
}
