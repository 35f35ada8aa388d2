import Primitives
import Testing
import Topology

@Suite struct WorkQueueKeyTests {
    private func policy(_ definition: TopologyArguments, _ kind: PolicyKind = .user) -> PolicyRecord {
        PolicyRecord(kind: kind, vhost: "/", name: "p", pattern: "", definition: definition)
    }

    private func effectiveArguments(
        _ arguments: TopologyArguments, _ policies: PolicyRecord...
    ) throws -> TopologyArguments {
        var harness = Harness.bootstrapped()
        harness.apply(.raiseFeatureLevel(.newest))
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
        #expect(try effectiveArguments(["x-group-by": .string(written)])["group-by"] == .string(meant))
    }

    @Test func ratesAreComparedWithTheirIntervals() throws {
        let perMinute: TopologyArguments = ["delivery-rate": .int(90), "delivery-rate-interval": .int(60_000)]
        let perSecond: TopologyArguments = ["delivery-rate": .int(1)]
        #expect(try effectiveArguments(["x-delivery-rate": .int(2)], policy(perMinute)) == perMinute)
        #expect(try effectiveArguments([:], policy(perMinute), policy(perSecond, .operator)) == perSecond)
        #expect(
            try effectiveArguments(["x-delivery-rate-interval": .int(1)], policy(perSecond, .operator)) == perSecond)
        let both = try effectiveArguments(["x-group-delivery-rate": .int(1)], policy(perMinute))
        #expect(both == perMinute.setting("group-delivery-rate", to: .int(60)))
    }

    @Test func operatorPolicyOnlyLowersGroupConcurrency() throws {
        let groupingArguments: TopologyArguments = ["x-group-by": .string("routing-key")]
        let limitPolicy = policy(["group-concurrency": .int(5)], .operator)
        #expect(try effectiveArguments(groupingArguments, limitPolicy)["group-concurrency"] == nil)
        let unlimitedPolicy = policy(["group-concurrency": .int(-1)])
        #expect(try effectiveArguments(groupingArguments, unlimitedPolicy, limitPolicy)["group-concurrency"] == .int(5))
    }

    @Test func settingsAreIgnoredIfInvalidOrOnStreams() throws {
        let storedArguments: TopologyArguments = ["x-group-by": .string("tenant"), "x-max-unacknowledged": .int(0)]
        let limit: TopologyArguments = ["max-unacknowledged": .int(3)]
        #expect(try effectiveArguments(storedArguments, policy(limit)) == limit)
        #expect(try effectiveArguments(["x-queue-type": .string("stream")], policy(limit))["max-unacknowledged"] == nil)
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
