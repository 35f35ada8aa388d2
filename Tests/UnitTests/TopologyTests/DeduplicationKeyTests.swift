import Primitives
import Testing
import Topology

@Suite struct DeduplicationKeyTests {
    private let unique: TopologyArguments = ["x-message-deduplication": .bool(true)]

    private func policy(_ definition: TopologyArguments, _ kind: PolicyKind = .user) -> PolicyRecord {
        PolicyRecord(kind: kind, vhost: "/", name: "p", pattern: "", definition: definition)
    }

    private func rule(
        _ arguments: TopologyArguments, _ policies: PolicyRecord...
    ) throws -> Deduplication {
        var harness = Harness.bootstrapped()
        harness.apply(.raiseFeatureLevel(.newest))
        harness.apply(.declareQueue(.quorum("q", arguments: arguments)))
        for policy in policies { harness.apply(.putPolicy(policy)) }
        let topology = try harness.restored()
        return topology.deduplication(of: try #require(topology.queue("q", vhost: "/")))
    }

    @Test func settingsMayBeStrings() throws {
        let effectiveRule = try rule([
            "x-message-deduplication": .string("true"), "x-cache-ttl": .string("50"), "x-cache-size": .int(.max),
        ])
        #expect(effectiveRule.isActive && effectiveRule.ignored.isEmpty)
        #expect(effectiveRule.cacheTTL == 50)
        #expect(effectiveRule.cacheSize == UInt32.max)
    }

    @Test func aPolicyInEitherSpellingOverridesTheArguments() throws {
        #expect(policy(unique).problem == nil)
        #expect(policy(unique).warnings.isEmpty)
        #expect(try rule([:], policy(unique)).isActive)
        #expect(try !rule(unique, policy(["message-deduplication": .bool(false)])).isActive)
    }

    @Test func invalidSettingsDisableDeduplication() throws {
        let inactive = [
            try rule(unique.setting("x-deduplication-action", to: .string("newest"))),
            try rule(unique.setting("x-deduplication-header", to: .int(1))),
            try rule(["x-deduplication-action": .string("replace")]),
        ]
        for effectiveRule in inactive { #expect(!effectiveRule.isActive && effectiveRule.ignored.count == 1) }
        #expect(try !rule(unique.setting("x-queue-type", to: .string("stream"))).isActive)
    }

    @Test func invalidPolicySettingsAreKeptWithAWarningOnImport() {
        let invalid = [
            policy(["cache-size": .int(0)]), policy(unique, .operator),
            policy(["deduplication-action": .string("replace"), "x-cache-ttl": .int(1)]),
        ]
        for record in invalid {
            #expect(record.problem != nil)
            #expect(record.unvalidatedSettings.count == 1)
            #expect(record.warnings.count == 1)
        }
    }
}
