import Primitives
import Testing
import Topology

@Suite struct StreamPolicyTests {
    private let stream: TopologyArguments = [
        "x-queue-type": .string("stream"), "x-max-length-bytes": .int(10), "x-max-age": .string("1h"),
    ]

    private func policy(
        _ definition: TopologyArguments, _ scope: PolicyScope = .all, kind: PolicyKind = .user
    ) -> PolicyRecord {
        PolicyRecord(kind: kind, vhost: "/", name: "p", pattern: "", scope: scope, definition: definition)
    }

    private func effectiveArguments(_ arguments: TopologyArguments, _ policies: PolicyRecord...) throws
        -> TopologyArguments
    {
        var harness = Harness.bootstrapped()
        harness.apply(.raiseFeatureLevel(.newest))
        harness.apply(.declareQueue(.quorum("q", arguments: arguments)))
        for policy in policies { #expect(harness.apply(.putPolicy(policy)) == .done) }
        return harness.topology.effectiveArguments(of: try #require(harness.topology.queue("q", vhost: "/")))
    }

    @Test(arguments: ["all", "queues", "streams"]) func thePolicyWinsOverTheArgument(scope: String) throws {
        let larger = policy(
            ["max-length-bytes": .int(20), "max-age": .string("7D")], try #require(.init(rawValue: scope)))
        let settings = try effectiveArguments(stream, larger)
        #expect(settings["max-length-bytes"] == .int(20) && settings["max-age"] == .string("7D"))
        let limit = policy(["max-length-bytes": .int(15)], kind: .operator)
        #expect(try effectiveArguments(stream, larger, limit)["max-length-bytes"] == .int(15))
    }

    @Test func policiesForOtherTypesDoNotApply() throws {
        let bytes: TopologyArguments = ["max-length-bytes": .int(5)]
        let mixedArguments: TopologyArguments = ["max-length-bytes": .int(5), "message-ttl": .int(1)]
        for other in [policy(mixedArguments), policy(bytes, .quorumQueues), policy(bytes, .classicQueues)] {
            #expect(try effectiveArguments(stream, other)["max-length-bytes"] == .int(10))
        }
        #expect(try effectiveArguments([:], policy(bytes, .streams)).isEmpty)
        #expect(
            policy(mixedArguments, .streams).warnings == [
                "message-ttl prevents the whole policy from applying to any stream"
            ])
    }

    @Test func agesAndHistoryLimitsAreValidated() {
        #expect(policy(["history-max-age": .string("30m"), "history-max-bytes": .int(1)]).problem == nil)
        let invalid: [TopologyArguments] = [
            ["history-max-age": .string("0s")], ["history-max-age": .int(5)],
            ["history-max-bytes": .int(0)],
        ]
        for definition in invalid { #expect(policy(definition).problem != nil) }
    }

    @Test func anInvalidAgeThatEarlierReleasesAcceptedHasNoEffect() throws {
        let old = policy(["max-age": .string("7d")], .streams)
        #expect(old.problem == nil && old.warnings.count == 1)
        #expect(try effectiveArguments(stream, old)["max-age"] == .string("1h"))
    }

    @Test func operatorPolicyCapsHistoryMaxAge() throws {
        let limit = policy(["history-max-age": .string("2h")], kind: .operator)
        for (age, expected) in [("90m", "90m"), ("1D", "2h")] {
            let own = policy(["history-max-age": .string(age)])
            #expect(try effectiveArguments([:], own, limit)["history-max-age"] == .string(expected))
        }
    }

    @Test func streamArgumentsMustBeEquivalentOnlyForStreams() throws {
        var harness = Harness.bootstrapped()
        harness.apply(.declareQueue(.quorum("stream", arguments: stream)))
        harness.apply(.declareQueue(.quorum("untyped", arguments: ["x-max-age": .string("1h")])))
        func difference(_ name: String, _ arguments: TopologyArguments) -> String? {
            harness.topology.queue(name, vhost: "/")?.difference(from: .quorum(name, arguments: arguments))?.argument
        }
        #expect(difference("stream", stream) == nil)
        #expect(difference("stream", ["x-max-length-bytes": .int(10)]) == "x-max-age")
        #expect(difference("untyped", [:]) == nil)
        #expect(difference("untyped", ["x-queue-type": .string("stream")]) == "x-queue-type")
    }
}
