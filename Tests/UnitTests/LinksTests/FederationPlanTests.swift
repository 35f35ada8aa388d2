import Links
import Primitives
import Testing
import Topology

/// Which federation links result from a cluster's policies and upstreams.
@Suite struct FederationPlanTests {
    private struct Metadata {
        var topology = Topology()
        private var index: UInt64 = 0

        /// Has the exchanges `x` and `x.internal`, the queues `x` and `x.link`, and the upstreams `east` and `west`.
        init() {
            apply(.bootstrap(TopologyBootstrap(user: UserRecord(name: "guest", passwordHash: nil, tags: []))))
            apply(.raiseFeatureLevel(.newest))
            for name in ["x", "x.internal"] {
                apply(
                    .declareExchange(
                        ExchangeRecord(vhost: "/", name: name, type: .topic, durable: true, isInternal: name != "x")))
            }
            for name in ["x", "x.link"] {
                let declaration = QueueDeclaration(
                    vhost: "/", name: name, durable: true, autoDelete: false,
                    arguments: name == "x" ? [:] : ["x-internal-purpose": .string("federation")],
                    placement: .quorum(members: [NodeID(1)], preferredLeader: NodeID(1)))
                apply(.declareQueue(declaration))
            }
            for name in ["east", "west"] { put(.upstream, name, .table(["uri": .string("amqp://" + name)])) }
        }

        mutating func apply(_ command: TopologyCommand) {
            index += 1
            var writer = ByteWriter()
            let id = TopologyRequestID(node: NodeID(1), incarnation: Incarnation(1), counter: index)
            TopologyRequest(id: id, command: command).encode(into: &writer)
            let entry = writer.withUnsafeBytes {
                Entry(
                    kind: .commands, group: .topology, index: LogIndex(index), term: Term(1), timestamp: .zero,
                    headers: $0, bodies: UnsafeRawBufferPointer(start: nil, count: 0))
            }
            _ = topology.apply(entry)
        }

        mutating func put(
            _ kind: LinkParameter.Component, _ name: String, _ value: TopologyValue, isPaused: Bool = false
        ) {
            let previous = topology.linkParameter(kind, vhost: "/", name: name)
            let next = LinkParameter(
                kind, vhost: "/", name: name, value: value, token: previous?.token ?? index, isPaused: isPaused)
            apply(next.put(replacing: previous))
        }

        mutating func federate(_ key: String, _ value: String, _ scope: PolicyScope = .all) -> [String] {
            let definition = TopologyArguments([(key, .string(value))])
            apply(
                .putPolicy(
                    PolicyRecord(
                        kind: .user, vhost: "/", name: "p", pattern: "^x", scope: scope, definition: definition)))
            return plans.map { "\($0.id.kind) \($0.id.name) < \($0.id.upstream) \($0.id.source)" }
        }

        var plans: [LinkPlan] { LinkPlan.all(in: topology) }
    }

    @Test func aPolicyChoosesUpstreamsByNameSetOrPattern() {
        var metadata = Metadata()
        #expect(metadata.plans.isEmpty)
        #expect(metadata.federate("federation-upstream", "east") == ["exchange x < east x", "queue x < east x"])
        #expect(metadata.federate("federation-upstream", "north") == [])
        #expect(metadata.federate("federation-upstream-pattern", "^w", .queues) == ["queue x < west x"])
        #expect(
            metadata.federate("federation-upstream-set", "all", .exchanges) == [
                "exchange x < east x", "exchange x < west x",
            ])
    }

    @Test func aSetMayUseOneUpstreamForSeveralExchanges() {
        var metadata = Metadata()
        let members = [("east", "a"), ("east", "b"), ("east", "a"), ("north", "c")].map {
            TopologyValue.table(["upstream": .string($0.0), "exchange": .string($0.1)])
        }
        metadata.put(.upstreamSet, "s", .list(members))
        #expect(
            metadata.federate("federation-upstream-set", "s", .exchanges) == [
                "exchange x < east a", "exchange x < east b",
            ])
        #expect(Set(metadata.plans.map(\.token)).count == 2)
    }

    @Test func changingAnUpstreamChangesOnlyItsPlansAndKeepsTheirTokens() {
        var metadata = Metadata()
        _ = metadata.federate("federation-upstream-set", "all", .exchanges)
        let before = metadata.plans
        metadata.put(.upstream, "east", .table(["uri": .string("amqp://other")]), isPaused: true)
        let after = metadata.plans
        #expect(after.map(\.token) == before.map(\.token) && after.map(\.isPaused) == [true, false])
        #expect(after.first?.definition != before.first?.definition && after.last == before.last)
    }

    @Test(arguments: [
        ("uri", TopologyValue.int(1)), ("max-hops", .int(-1)), ("expires", .int(0)), ("queue-type", .string("stream")),
        ("ack-mode", .string("never")), ("trust-user-id", .int(1)), ("unknown", .int(1)),
    ])
    func refusesInvalidDefinitions(key: String, value: TopologyValue) {
        #expect(throws: InvalidDefinition.self) {
            try UpstreamDefinition(.table(TopologyArguments([(key, value), ("uri", .string("amqp://h"))])))
        }
        #expect(throws: InvalidDefinition.self) {
            try UpstreamSet(.list([.table(TopologyArguments([(key, value), ("upstream", .string("u"))]))]))
        }
    }
}
