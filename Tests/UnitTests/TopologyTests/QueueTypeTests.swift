import Primitives
import Testing
import Topology

/// Whether a queue follows classic or quorum rules is decided when it is declared.
@Suite struct QueueTypeTests {
    private func harness(at level: UInt8) -> Harness {
        var harness = Harness.bootstrapped()
        harness.raise(to: level)
        return harness
    }

    private func declare(_ name: String, _ type: String?, in harness: inout Harness) {
        harness.apply(
            .declareQueue(.quorum(name, arguments: type.map { ["x-queue-type": .string($0)] } ?? [:])))
    }

    private func hasClassicRules(_ harness: Harness) -> [String: Bool] {
        Dictionary(uniqueKeysWithValues: harness.topology.queues.map { ($0.name, $0.hasClassicRules) })
    }

    @Test func queuesDeclaredByAnOlderReleaseKeepTheirRules() throws {
        var harness = harness(at: 7)
        for type in ["classic", "quorum"] { declare("old-\(type)", type, in: &harness) }
        declare("old", nil, in: &harness)
        harness.raise(to: 9)
        for type in ["classic", "quorum"] { declare("new-\(type)", type, in: &harness) }
        declare("new", nil, in: &harness)
        let expected = [
            "old-classic": false, "old-quorum": false, "old": false, "new-classic": true, "new-quorum": false,
            "new": false,
        ]
        #expect(hasClassicRules(harness) == expected)
        #expect(harness.topology.queue("old", vhost: "/")?.type == .quorum)
        var writer = ByteWriter()
        harness.topology.encodeSnapshot(into: &writer)
        let restored = try Topology(snapshot: writer.take())
        #expect(restored.queues == harness.topology.queues && restored.stateHash() == harness.topology.stateHash())
    }

    @Test func classicDefaultsEndOnQuorumRedeclaration() throws {
        var harness = harness(at: 1)
        func withClassicDefaults() -> [String] {
            harness.topology.queues.filter { harness.topology.hasClassicDefaults($0) }.map(\.name)
        }
        var untypedDeclaration = QueueDeclaration.quorum("new", arguments: ["x-max-length": .int(1)])
        untypedDeclaration.wantsClassicDefaults = true
        harness.apply(.declareQueue(untypedDeclaration))
        declare("old", nil, in: &harness)
        harness.raise(to: 12)
        var redeclaration = QueueDeclaration.quorum("old")
        redeclaration.wantsClassicDefaults = true
        harness.apply(.declareQueue(redeclaration))
        #expect(withClassicDefaults() == ["new"])

        var writer = ByteWriter()
        harness.topology.encodeSnapshot(into: &writer)
        let restored = try Topology(snapshot: writer.take())
        #expect(restored.queue("new", vhost: "/")?.declaration == untypedDeclaration)

        // This declaration lacks the length limit, and is refused.
        declare("new", "quorum", in: &harness)
        #expect(withClassicDefaults() == ["new"])
        let arguments = untypedDeclaration.arguments.setting("x-queue-type", to: .string("quorum"))
        harness.apply(.declareQueue(.quorum("new", arguments: arguments)))
        harness.apply(.declareQueue(untypedDeclaration))
        #expect(withClassicDefaults().isEmpty)
    }

    @Test func newClusterAppliesClassicRulesToItsEarliestQueues() {
        var harness = harness(at: 1)
        for type in ["classic", "quorum"] { declare(type, type, in: &harness) }
        #expect(hasClassicRules(harness) == ["classic": false, "quorum": false])
        harness.apply(.raiseFeatureLevel(.newest))
        #expect(hasClassicRules(harness) == ["classic": true, "quorum": false])
    }
}
