import Primitives
import Testing
import Topology

/// Features that stay disabled until every node of the cluster supports them.
@Suite struct FeatureLevelTests {
    private static let node = NodeRecord(
        id: NodeID(4), name: "n", directoryID: DirectoryID(high: 1, low: 4), peerAddress: "", clientAddress: "",
        managementAddress: "")

    /// A node of an older release skips the command, so newer nodes must reach the same state.
    @Test func commandAboveTheFeatureLevelChangesNothing() {
        var harness = Harness.bootstrapped()
        harness.declareQueue("q")
        var older = harness.topology
        let header = Bytes([17, 1, 1, 0, 1, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0, 250, 0])
        let skipped = header.withUnsafeBytes { headers in
            Entry(
                kind: .commands, group: .topology, index: older.lastApplied.next, term: Term(1), timestamp: .zero,
                headers: headers, bodies: UnsafeRawBufferPointer(start: nil, count: 0))
        }
        #expect(older.apply(skipped).map(\.outcome) == [.unsupported])
        guard case .invalid(let reason) = harness.apply(.admitNode(FeatureLevelTests.node)) else {
            Issue.record("a command that older nodes do not know was applied")
            return
        }
        #expect(reason == "upgrade all nodes first")
        #expect(harness.topology.stateHash() == older.stateHash())
    }

    @Test func featureLevelNeverDecreases() throws {
        var harness = Harness.bootstrapped()
        #expect(!harness.topology.hasReachedFloor)
        #expect(harness.changes(.raiseFeatureLevel(.newest)) == [.featureLevelRaised(.newest)])
        #expect(harness.changes(.raiseFeatureLevel(.first)) == [] && harness.topology.featureLevel == .newest)
        #expect(ClusterFeature.allCases.allSatisfy { harness.topology.isEnabled($0) })
        #expect(harness.apply(.admitNode(FeatureLevelTests.node)) == .done)
        // A joining node gets the level from the snapshot.
        let restored = try harness.restored()
        #expect(restored.featureLevel == .newest && restored.stateHash() == harness.topology.stateHash())
    }

    /// Until the level is raised, an older release must be able to read the snapshot.
    @Test func snapshotVersionFollowsTheFeatureLevel() {
        var harness = Harness.bootstrapped()
        func version() -> UInt8? {
            var writer = ByteWriter()
            harness.topology.encodeSnapshot(into: &writer)
            return writer.take().toArray().first
        }
        #expect(version() == 4)
        harness.raise(to: 4)
        #expect(version() == 6)
        harness.raise(to: 7)
        #expect(version() == 7)
        harness.apply(.raiseFeatureLevel(.newest))
        #expect(version() == 8)
    }

    @Test func intersectionOfTwoLevelsIsTheLowerLevel() {
        let levels = [FeatureLevel.first, FeatureLevel(bits: 1), FeatureLevel(bits: 0b11), FeatureLevel(bits: .max)]
        #expect(levels.map(\.rawValue) == [1, 2, 3, 64])
        for (a, b) in zip(levels, levels.dropFirst()) { #expect(FeatureLevel(bits: a.bits & b.bits) == a) }
        // Bits after the first unset bit are ignored.
        #expect(FeatureLevel(bits: 0b101) == levels[1])
    }
}

extension Harness {
    /// Raises the feature level as the log of an earlier release does.
    mutating func raise(to level: UInt8) { apply(.raiseFeatureLevel(FeatureLevel(level) ?? .newest)) }
}
