import Primitives
import Testing
import Topology

@Suite struct WorkQueueKeyTests {
    private func policy(_ definition: TopologyArguments, _ kind: PolicyKind = .user) -> PolicyRecord {
        PolicyRecord(kind: kind, vhost: "/", name: "p", pattern: "", definition: definition)
    }

    private func effective(
        _ arguments: TopologyArguments, _ policies: PolicyRecord..., level: FeatureLevel = .newest
    ) throws -> TopologyArguments {
        var harness = Harness.bootstrapped()
        harness.apply(.raiseFeatureLevel(level))
        harness.apply(.declareQueue(.quorum("q", arguments: arguments)))
        for policy in policies { harness.apply(.putPolicy(policy)) }
        let topology = try harness.restored()
        return topology.effectiveArguments(of: try #require(topology.queue("q", vhost: "/")))
    }

    @Test(arguments: [
        ("Routing_Key", "routing-key"), ("HEADER:Tenant:ID", "header:Tenant:ID"),
        ("property:correlationId", "property:correlation_id"), ("property:group-id", "property:app_id"),
    ])
    func groupBySourceIsNormalized(written: String, meant: String) throws {
        #expect(try effective(["x-group-by": .string(written)])["group-by"] == .string(meant))
    }

    @Test func ratesAreComparedWithTheirIntervals() throws {
        let perMinute: TopologyArguments = ["delivery-rate": .int(90), "delivery-rate-interval": .int(60_000)]
        let perSecond: TopologyArguments = ["delivery-rate": .int(1)]
        #expect(try effective(["x-delivery-rate": .int(2)], policy(perMinute)) == perMinute)
        #expect(try effective([:], policy(perMinute), policy(perSecond, .operator)) == perSecond)
        #expect(try effective(["x-delivery-rate-interval": .int(1)], policy(perSecond, .operator)) == perSecond)
        let both = try effective(["x-group-delivery-rate": .int(1)], policy(perMinute))
        #expect(both == perMinute.setting("group-delivery-rate", to: .int(60)))
    }

    @Test func operatorPolicyOnlyLowersGroupConcurrency() throws {
        let grouped: TopologyArguments = ["x-group-by": .string("routing-key")]
        let ceiling = policy(["group-concurrency": .int(5)], .operator)
        #expect(try effective(grouped, ceiling)["group-concurrency"] == nil)
        let unlimited = policy(["group-concurrency": .int(-1)])
        #expect(try effective(grouped, unlimited, ceiling)["group-concurrency"] == .int(5))
    }

    @Test func settingsAreIgnoredIfInvalidOnStreamsOrBelowTheirLevel() throws {
        let stored: TopologyArguments = ["x-group-by": .string("tenant"), "x-max-unacknowledged": .int(0)]
        let limit: TopologyArguments = ["max-unacknowledged": .int(3)]
        #expect(try effective(stored, policy(limit)) == limit)
        #expect(try effective([:], policy(limit), level: ClusterFeature.streams.level).isEmpty)
        #expect(try effective(["x-queue-type": .string("stream")], policy(limit))["max-unacknowledged"] == nil)
    }

    @Test func anInvalidPolicyIsRefusedButCanBeImported() {
        let invalid = [
            policy(["group-by": .string("header:")]), policy(["delivery-rate": .int(0)]),
            policy(["delivery-burst": .int(.max)]), policy(["group-by": .string("routing-key")], .operator),
        ]
        for record in invalid {
            #expect(record.problem != nil)
            #expect(record.unvalidatedSettings.count == 1)
            #expect(record.warnings.count == 1)
        }
        #expect(policy(["delivery-rate": .int(1)], .operator).problem == nil)
    }
}
