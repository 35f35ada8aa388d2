import Foundation
import Management
import Primitives
import Testing
import Topology

/// Which definitions files a node imports at start-up.
@Suite struct DefinitionsRecordTests {
    private typealias File = DefinitionsRecord.File

    /// A cluster's metadata, in which starting nodes record their definitions files.
    private struct Cluster {
        var topology = Topology()
        private var index: UInt64 = 0

        init(_ commands: TopologyCommand...) { apply(commands) }

        mutating func apply(_ commands: [TopologyCommand]) {
            for command in commands {
                index += 1
                var writer = ByteWriter()
                let id = TopologyRequestID(node: NodeID(1), incarnation: Incarnation(1), counter: index)
                TopologyRequest(id: id, command: command).encode(into: &writer)
                _ = writer.withUnsafeBytes {
                    topology.apply(
                        Entry(
                            kind: .commands, group: .topology, index: LogIndex(index), term: Term(1), timestamp: .zero,
                            headers: $0, bodies: UnsafeRawBufferPointer(start: nil, count: 0)))
                }
            }
        }

        func record(of node: UInt16) -> DefinitionsRecord { DefinitionsRecord(of: NodeID(node), in: topology) }

        /// Starts a node with a definitions file, which the node either imports or skips.
        mutating func start(_ node: UInt16, _ file: File, isPartlyImported: Bool = true) -> DefinitionsRecord.Verdict {
            let verdict = record(of: node).verdict(on: file, isPartlyImported: isPartlyImported)
            if verdict == .new { apply(record(of: node).changes(beginning: file)) }
            apply(record(of: node).changes(noting: file, isNewest: verdict != .known))
            return verdict
        }
    }

    private let originalFile = File(path: "/etc/d.json", checksum: "1")
    private let changedFile = File(path: "/etc/d.json", checksum: "2")
    private let rescueFile = File(path: "/etc/rescue.json", checksum: "3")

    @Test func unchangedFileIsNotLoadedAgain() {
        var cluster = Cluster()
        #expect(cluster.start(1, originalFile, isPartlyImported: false) == .new)
        for node: UInt16 in [2, 3, 1] { #expect(cluster.start(node, originalFile) == .known) }
        let before = cluster.topology.stateHash()
        #expect(cluster.start(1, originalFile) == .known)
        #expect(cluster.record(of: 1).changes(noting: originalFile, isNewest: false).isEmpty)
        #expect(cluster.topology.stateHash() == before)
    }

    @Test func aChangedFileIsLoadedByOneNode() {
        var cluster = Cluster()
        for node: UInt16 in 1...3 { _ = cluster.start(node, originalFile, isPartlyImported: false) }
        #expect(cluster.start(1, changedFile) == .new)
        // A node that starts with the old file does not revert the change.
        #expect(cluster.start(2, originalFile) == .known)
        #expect(cluster.start(2, changedFile) == .known)
        #expect(cluster.start(3, changedFile) == .known)
        // Reverting the file on a node that had the new version counts as a change.
        #expect(cluster.start(1, originalFile) == .new)
        #expect(cluster.start(2, originalFile) == .known)
    }

    @Test func temporarilyUsingAnotherFileDoesNotReloadTheOriginal() {
        var cluster = Cluster()
        for node: UInt16 in 1...3 { _ = cluster.start(node, originalFile, isPartlyImported: false) }
        #expect(cluster.start(1, rescueFile, isPartlyImported: false) == .new)
        #expect(cluster.start(1, originalFile) == .known)
        #expect(cluster.start(2, originalFile) == .known)
    }

    @Test func withoutARecordExistingObjectsDecideWhetherToLoad() {
        var upgradedCluster = Cluster()
        #expect(upgradedCluster.start(3, originalFile) == .unclear)
        #expect(upgradedCluster.start(2, originalFile) == .known)
        #expect(upgradedCluster.start(3, changedFile) == .new)
        var unrelatedCluster = Cluster()
        #expect(unrelatedCluster.start(1, originalFile, isPartlyImported: false) == .new)
        // An older release recorded only a checksum, and only if configured to.
        var withLegacyChecksum = Cluster(.setParameter(name: "internal_definitions_checksum", .string("1")))
        #expect(withLegacyChecksum.start(1, originalFile) == .known)
        #expect(withLegacyChecksum.start(1, changedFile) == .new)
    }

    @Test func interruptedLoadIsRepeated() {
        var cluster = Cluster()
        cluster.apply(cluster.record(of: 1).changes(beginning: originalFile))
        #expect(cluster.record(of: 1).verdict(on: originalFile, isPartlyImported: true) == .new)
        #expect(cluster.start(1, originalFile) == .new)
        #expect(cluster.start(1, originalFile) == .known)
    }

    @Test func theOldestFilesAreForgotten() {
        var cluster = Cluster()
        for number in 0..<40 {
            #expect(cluster.start(1, File(path: "\(number)", checksum: "\(number)"), isPartlyImported: false) == .new)
        }
        #expect(cluster.start(1, File(path: "30", checksum: "30")) == .known)
        #expect(cluster.start(1, File(path: "3", checksum: "3")) == .new)
    }

    @Test func existingItemsAreDetectedByName() throws {
        let cluster = Cluster(
            .putVirtualHost(VirtualHostRecord(name: "v")), .putUser(UserRecord(name: "ann", passwordHash: nil)))
        func hasExistingObjects(_ document: String) throws -> Bool {
            try ImportedDefinitions(Data(document.utf8)).isPartlyImported(in: cluster.topology)
        }
        #expect(try hasExistingObjects(#"{"users":[{"name":"ann","password_hash":"","tags":[]}]}"#))
        #expect(
            try !hasExistingObjects(#"{"users":[{"name":"bob","password_hash":"","tags":[]}],"vhosts":[{"name":"v"}]}"#)
        )
        #expect(try !hasExistingObjects(#"{"queues":[{"name":"q","vhost":"v","durable":true,"arguments":{}}]}"#))
    }
}
