import Primitives
import Testing
import Topology

@Suite struct PolicyTests {
    private static func policy(
        _ definition: TopologyArguments, name: String = "p", kind: PolicyKind = .user, pattern: String = "",
        scope: PolicyScope = .all, priority: Int64 = 0
    ) -> PolicyRecord {
        PolicyRecord(
            kind: kind, vhost: "/", name: name, pattern: pattern, scope: scope, definition: definition,
            priority: priority)
    }

    /// The queue's arguments once `policies` are set.
    private static func effectiveArguments(
        _ arguments: TopologyArguments, _ policies: [PolicyRecord], name: String = "q"
    ) throws -> TopologyArguments {
        var harness = Harness.bootstrapped()
        harness.apply(.declareQueue(.quorum(name, arguments: arguments)))
        for policy in policies { #expect(harness.apply(.putPolicy(policy)) == .done) }
        let topology = try harness.restored()
        return topology.effectiveArguments(of: try #require(topology.queue(name, vhost: "/")))
    }

    @Test func argumentsAreMappedToPolicyKeys() throws {
        let arguments: TopologyArguments = [
            "x-message-ttl": .int(5), "x-single-active-consumer": .bool(true), "x-quorum-target-group-size": .int(5),
            "other": .int(1),
        ]
        #expect(
            try PolicyTests.effectiveArguments(arguments, []) == [
                "message-ttl": .int(5), "single-active-consumer": .bool(true), "target-group-size": .int(5),
            ])
    }

    @Test func mergingArgumentsWithAPolicyTakesTheSmallerLimit() throws {
        let arguments: TopologyArguments = [
            "x-max-length": .int(10), "x-message-ttl": .int(5), "x-dead-letter-exchange": .string("own"),
            "x-overflow": .string("drop-head"), "x-delivery-limit": .int(-1),
        ]
        let policy: TopologyArguments = [
            "max-length": .int(3), "message-ttl": .int(9), "dead-letter-exchange": .string("policy's"),
            "dead-letter-routing-key": .string("k"), "overflow": .string("reject-publish"), "delivery-limit": .int(7),
        ]
        #expect(
            try PolicyTests.effectiveArguments(arguments, [PolicyTests.policy(policy)]) == [
                "max-length": .int(3), "message-ttl": .int(5), "dead-letter-exchange": .string("own"),
                "dead-letter-routing-key": .string("k"), "overflow": .string("reject-publish"),
                "delivery-limit": .int(7),
            ])
    }

    @Test func operatorPolicyCapsPoliciesAndArguments() throws {
        let policies = [
            PolicyTests.policy(["max-length": .int(8), "expires": .int(100), "target-group-size": .int(3)]),
            PolicyTests.policy(
                ["max-length": .int(6), "message-ttl": .int(4), "target-group-size": .int(5)], kind: .operator),
        ]
        #expect(
            try PolicyTests.effectiveArguments(["x-max-length": .int(7), "x-message-ttl": .int(9)], policies) == [
                "max-length": .int(6), "expires": .int(100), "message-ttl": .int(4), "target-group-size": .int(5),
            ])
    }

    @Test func onlyTheHighestPriorityPolicyApplies() throws {
        let policies = [
            PolicyTests.policy(["max-length": .int(1), "expires": .int(1)], name: "a", priority: 1),
            PolicyTests.policy(["max-length": .int(2)], name: "b", priority: 2),
            PolicyTests.policy(["max-length": .int(3)], name: "c", pattern: "^other$", priority: 3),
            PolicyTests.policy(["max-length": .int(4)], name: "d", scope: .exchanges, priority: 4),
            PolicyTests.policy(["max-length": .int(5)], name: "e", scope: .classicQueues, priority: 5),
            PolicyTests.policy(["max-length": .int(6), "queue-mode": .string("lazy")], name: "f", priority: 6),
        ]
        let quorum: TopologyArguments = ["x-queue-type": .string("quorum")]
        func limited(to length: Int64) -> TopologyArguments {
            ["max-length": .int(length), "queue-type": .string("quorum")]
        }
        #expect(try PolicyTests.effectiveArguments(quorum, policies) == limited(to: 2))
        #expect(try PolicyTests.effectiveArguments(quorum, policies, name: "other") == limited(to: 3))
        #expect(try PolicyTests.effectiveArguments(quorum, policies.reversed()) == limited(to: 2))
        let classic: TopologyArguments = ["x-queue-type": .string("classic")]
        #expect(try PolicyTests.effectiveArguments(classic, policies)["max-length"] == .int(6))
        #expect(try PolicyTests.effectiveArguments(classic, policies.dropLast())["max-length"] == .int(5))
    }

    @Test func onlyEffectivePolicyCommandsReportChanges() {
        var harness = Harness.bootstrapped()
        let policy = PolicyTests.policy(["max-length": .int(1)])
        #expect(harness.changes(.putPolicy(policy)) == [.policySet(policy)])
        #expect(harness.changes(.putPolicy(policy)) == [])
        #expect(harness.topology.policies(.user, vhost: "/") == [policy])
        #expect(harness.topology.policies(.operator, vhost: "/") == [])
        #expect(harness.changes(.deletePolicy(.operator, vhost: "/", name: "p")) == [])
        #expect(harness.changes(.deletePolicy(.user, vhost: "/", name: "p")) == [.policyCleared(policy)])
        #expect(harness.topology.policy(.user, "p", vhost: "/") == nil)
        let nowhere = PolicyRecord(kind: .user, vhost: "v", name: "p", pattern: "", definition: [:])
        #expect(harness.apply(.putPolicy(nowhere)) == .notFound(.virtualHost("v")))
    }

    @Test func policySetsAnAlternateExchange() throws {
        var harness = Harness.bootstrapped()
        harness.declareQueue("lost")
        harness.bind("amq.fanout", .queue("lost"))
        harness.declareExchange("x", .direct)
        harness.declareExchange("own", .direct, arguments: ["alternate-exchange": .string("amq.direct")])
        #expect(harness.route("x", "k") == [])
        harness.apply(.putPolicy(PolicyTests.policy(["alternate-exchange": .string("amq.fanout")], pattern: "x|own")))
        #expect(harness.route("x", "k") == ["lost"])
        #expect(harness.route("own", "k") == [])
        #expect(harness.route("", "k") == [])
        harness.declareExchange("xx", .topic)
        #expect(harness.route("xx", "k") == ["lost"])
        harness.topology = try harness.restored()
        #expect(harness.route("xx", "k") == ["lost"])
        harness.apply(.deletePolicy(.user, vhost: "/", name: "p"))
        #expect(harness.route("x", "k") == [])
    }

    @Test(
        arguments: [
            (["max-length": .int(1)], nil), ([:], "no policy provided"),
            (["max-length": .int(-1)], "-1 is not a valid maximum length"),
            (["dead-letter-routing-key": .string(String(repeating: "k", count: 255))], nil),
            (
                ["dead-letter-routing-key": .string(String(repeating: "k", count: 256))],
                "<<\"\(String(repeating: "k", count: 256))\">> is not a valid dead letter routing key"
            ),
            (["max-length": .string("1")], "<<\"1\">> is not a valid maximum length"),
            (["overflow": .string("x")], "<<\"x\">> is not a valid overflow value"),
            (["ha-mode": .string("all")], "[{<<\"ha-mode\">>,<<\"all\">>}] are not recognised policy settings"),
            (
                ["delayed-retry-type": .string("all")],
                "delayed-retry-min is required when delayed-retry-type is all"
            ),
            (
                ["delayed-retry-min": .int(2), "delayed-retry-max": .int(1)],
                "delayed-retry-max (1) must not be smaller than delayed-retry-min (2)"
            ),
        ] as [(TopologyArguments, String?)])
    func definitionsAreCheckedAsInRabbitMQ(_ definition: TopologyArguments, _ problem: String?) {
        #expect(PolicyTests.policy(definition).problem == problem)
    }

    @Test func operatorPoliciesAllowFewerKeys() {
        let definition: TopologyArguments = ["dead-letter-exchange": .string("x")]
        #expect(PolicyTests.policy(definition).problem == nil)
        #expect(
            PolicyTests.policy(definition, kind: .operator).problem
                == "[{<<\"dead-letter-exchange\">>,<<\"x\">>}] are not recognised policy settings")
        #expect(PolicyTests.policy(["max-length": .int(1)], pattern: "[").problem != nil)
    }
}
