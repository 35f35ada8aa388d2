import Primitives
import Testing
import Topology

/// The exchange type, the policy keys and the cluster name that federation relies on.
@Suite struct FederationTests {
    private static let arguments: TopologyArguments = [
        "x-max-hops": .int(3), "x-downstream-name": .string("east"), "x-downstream-vhost": .string("shop"),
    ]

    private static func route(_ hops: (cluster: String, vhost: String)...) -> [String: TopologyValue] {
        [
            "x-received-from": .list(
                hops.map { .table(["cluster-name": .string($0.cluster), "vhost": .string($0.vhost)]) })
        ]
    }

    private static func policy(_ definition: TopologyArguments, kind: PolicyKind = .user) -> PolicyRecord {
        PolicyRecord(kind: kind, vhost: "/", name: "p", pattern: "", definition: definition)
    }

    @Test func upstreamExchangeDropsMessagesThatExceedMaxHopsOrLoop() throws {
        var harness = Harness.bootstrapped()
        harness.apply(.raiseFeatureLevel(.newest))
        harness.declareExchange("x", .federationUpstream, arguments: Self.arguments)
        harness.declareQueue("q")
        harness.bind("x", .queue("q"))
        for _ in 0..<2 {
            #expect(harness.route("x", "k") == ["q"])
            #expect(harness.route("x", "k", headers: ["x-received-from": .string("text")]) == ["q"])
            #expect(harness.route("x", "k", headers: Self.route(("east", "other"), ("west", "shop"))) == ["q"])
            #expect(harness.route("x", "k", headers: Self.route(("west", "/"), ("east", "shop"))) == [])
            #expect(harness.route("x", "k", headers: Self.route(("a", "/"), ("b", "/"), ("c", "/"))) == [])
            harness.topology = try harness.restored()
        }
    }

    @Test func theUpstreamExchangeNeedsTheFeatureAndAHopLimit() {
        var harness = Harness.bootstrapped()
        harness.declareExchange("x", .federationUpstream, arguments: Self.arguments)
        #expect(harness.topology.exchange("x", vhost: "/") == nil)
        var record = ExchangeRecord(vhost: "/", name: "x", type: .federationUpstream, durable: true)
        #expect(record.problem == "Argument x-max-hops missing")
        record.arguments = ["x-max-hops": .string("1")]
        #expect(record.problem == "Argument x-max-hops must be of type long")
    }

    @Test func aPropagatedBindingMatchesTheSameHeaders() {
        var harness = Harness.bootstrapped()
        harness.declareExchange("x", .headers)
        harness.declareQueue("q")
        harness.bind(
            "x", .queue("q"), "", ["x-match": .string("all-with-x"), "x-a": .int(1), "x-bound-from": .list([])])
        #expect(harness.route("x", "", headers: ["x-a": .int(1)]) == ["q"])
        #expect(harness.route("x", "", headers: ["x-a": .int(2)]) == [])
    }

    @Test func policyMayUseOnlyOneUpstreamKey() {
        let set = Self.policy(["federation-upstream-set": .string("all"), "max-length": .int(1)])
        #expect(set.problem == nil && set.warnings.isEmpty && set.federation == .set("all"))
        let two = Self.policy(["federation-upstream-pattern": .string("^a"), "federation-upstream": .string("b")])
        #expect(two.problem?.hasPrefix("cannot specify") == true && two.federation == .upstream("b"))
        #expect(two.warnings == ["federation-upstream-pattern has no effect next to federation-upstream"])
        #expect(FederationPolicy.names(["east", "west"], matching: "^e") == ["east"])
    }

    @Test func invalidValuesFederateNothing() {
        let policies = [
            Self.policy(["federation-upstream": .int(1)]), Self.policy(["federation-upstream-pattern": .string("(")]),
            Self.policy(["federation-upstream": .string("a")], kind: .operator),
        ]
        for policy in policies {
            #expect(policy.problem != nil && policy.federation == nil && policy.warnings.count == 1)
        }
    }

    @Test func unnamedClustersHaveDifferentNames() {
        func cluster(_ directoryID: UInt64) -> Harness {
            var harness = Harness.bootstrapped()
            harness.apply(.raiseFeatureLevel(.newest))
            let node = NodeRecord(
                id: NodeID(1), name: "n", directoryID: DirectoryID(high: 7, low: directoryID), peerAddress: "",
                clientAddress: "",
                managementAddress: "")
            harness.apply(.registerNode(node))
            return harness
        }
        var harness = cluster(1)
        let name = harness.topology.federationName(configured: "warren")
        #expect(name.hasPrefix("warren-") && name != cluster(2).topology.federationName(configured: "warren"))
        #expect(harness.topology.federationName(configured: "east") == "east")
        #expect(harness.topology.announcedName(configured: "warren") == "warren")
        harness.apply(LinkParameter(.upstream, vhost: "/", name: "u", value: .table([:]), token: 1).put(replacing: nil))
        #expect(harness.topology.announcedName(configured: "warren") == name)
    }
}
