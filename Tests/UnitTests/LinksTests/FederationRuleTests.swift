import AMQP
import Links
import Primitives
import Testing
import Topology

/// The names, headers and bindings of federation, which must match RabbitMQ's.
@Suite struct FederationRuleTests {
    private let east = ClusterVhost(cluster: "east", vhost: "/")
    private let west = ClusterVhost(cluster: "west", vhost: "/")

    private func binding(_ queue: String, _ key: String, _ arguments: TopologyArguments = [:]) -> Binding {
        Binding(vhost: "/", source: "x", destination: .queue(queue), routingKey: key, arguments: arguments)
    }

    private func boundFromArguments(_ hops: (cluster: String, hops: Int64)...) -> TopologyArguments {
        let route = hops.map {
            TopologyValue.table(["cluster-name": .string($0.cluster), "vhost": .string("/"), "hops": .int($0.hops)])
        }
        return ["x-bound-from": .list(route)]
    }

    private func drain(_ propagation: inout BindingPropagation) -> [String] {
        var changes: [String] = []
        while let change = propagation.next() {
            switch change {
            case .bind(let key): changes.append("+" + String(decoding: key.routingKey))
            case .unbind(let key): changes.append("-" + String(decoding: key.routingKey))
            }
        }
        return changes
    }

    @Test func namesTheUpstreamQueue() {
        #expect(FederationNames.queue(from: "x", in: "/", to: "x", at: east) == "federation: x -> east")
        #expect(FederationNames.queue(from: "x", in: "/", to: "y", at: east) == "federation: x -> east:y")
        #expect(FederationNames.queue(from: "x", in: "v", to: "x", at: east) == "federation: x -> east:/:x")
        let long = String(repeating: "é", count: 127)
        let names = ["a", "b"].map { FederationNames.queue(from: long, in: "/", to: $0, at: east) }
        #expect(names[0] != names[1] && names.allSatisfy { $0.utf8.count <= 253 })
    }

    @Test func liftsTheDeliveryLimitOnlyOfRabbitMQ4() throws {
        let upstream = try UpstreamDefinition(.table(["uri": .string("amqp://h"), "expires": .int(5)]))
        func arguments(_ product: String, _ version: String) -> FieldTable {
            FederationNames.queueArguments(
                upstream, serverProperties: ["product": .string(product), "version": .string(version)])
        }
        let plainArguments: FieldTable = [
            "x-internal-purpose": "federation", "x-queue-type": "quorum", "x-expires": .int64(5),
        ]
        #expect(arguments("RabbitMQ", "3.10.8") == plainArguments && arguments("Warren", "4.3.0") == plainArguments)
        #expect(arguments("RabbitMQ", "4.3.6")["x-delivery-limit"] == .int64(-1))
    }

    @Test func anExchangeHopIsPrependedUntilTheLimitOrACycle() {
        let filter = FederationFilter([
            "x-max-hops": .int(2), "x-downstream-name": .string("east"), "x-downstream-vhost": .string("/"),
        ])
        func addHop(_ cluster: String, _ headers: inout FieldTable) -> Bool {
            FederationHeaders.addExchangeHop(
                ["cluster-name": .string(cluster), "vhost": "/"], isRedelivered: false, to: &headers, filter: filter)
        }
        var headers: FieldTable = ["x-delivery-count": .int64(1)]
        var wasForwarded = ["a", "b", "c"].map { addHop($0, &headers) }
        #expect(wasForwarded == [true, true, false])
        let route = ["b", "a"].map {
            FieldValue.table(["cluster-name": .string($0), "vhost": "/", "redelivered": false])
        }
        #expect(headers == ["x-received-from": .array(route)])
        headers = ["x-received-from": "from a careless publisher"]
        wasForwarded = ["east", "b"].map { addHop($0, &headers) }
        #expect(wasForwarded == [true, false])
    }

    @Test func aQueueHopCountsVisitsAndKeepsTheFirstAddress() {
        var message = LinkMessage()
        (message.exchange, message.routingKey) = (Bytes("x"), Bytes("k"))
        var headers: FieldTable = ["CC": .array(["other"])]
        for uri in ["amqp://a", "amqp://b", "amqp://a"] {
            FederationHeaders.addQueueHop(["uri": .string(uri), "queue": "q"], of: message, to: &headers)
            (message.exchange, message.routingKey) = (Bytes(), Bytes("q"))
        }
        func receivedFromEntry(_ uri: String, _ count: Int64) -> FieldValue {
            .table(["uri": .string(uri), "queue": "q", "redelivered": false, "visit-count": .int64(count)])
        }
        #expect(
            headers["x-received-from"] == .array([receivedFromEntry("amqp://a", 2), receivedFromEntry("amqp://b", 1)]))
        #expect(headers["x-original-exchange"] == "x" && headers["x-original-routing-key"] == "k")
        #expect(headers["CC"] == nil && headers["x-original-cc"] == .array(["other"]))
    }

    @Test func bindingPropagatesOnlyWithinTheHopLimit() {
        let propagation = BindingPropagation(to: west, maxHops: 3)
        #expect(propagation.hops(of: [:]) == 3)
        #expect(propagation.hops(of: boundFromArguments(("a", 9))) == 3)
        #expect(propagation.hops(of: boundFromArguments(("a", 2), ("b", 3))) == 1)
        #expect(propagation.hops(of: boundFromArguments(("a", 1))) == 0)
        #expect(propagation.hops(of: boundFromArguments(("a", .min))) == 0)
        #expect(propagation.hops(of: boundFromArguments(("a", 2), ("west", 3))) == 0)
        #expect(propagation.hops(of: ["x-bound-from": .list([])]) == 3)
    }

    @Test func aPropagatedBindingNamesItsOrigin() {
        var propagation = BindingPropagation(to: west, maxHops: 3)
        propagation.set(binding("q", "k", boundFromArguments(("a", 3))), exists: true)
        guard case .bind(let key)? = propagation.next(),
            case .array(let route)? = propagation.arguments(of: key, from: east, origin: "/:x A")["x-bound-from"]
        else {
            Issue.record("the binding is not propagated")
            return
        }
        #expect(route.count == 2)
        #expect(route.first == .table(["cluster-name": "east", "vhost": "/", "exchange": "/:x A", "hops": .int16(2)]))
    }

    @Test func equalBindingsShareOneUpstreamBinding() {
        var propagation = BindingPropagation(to: west, maxHops: 1)
        propagation.setAll([binding("p", "a"), binding("q", "a"), binding("q", "far", boundFromArguments(("a", 1)))])
        propagation.set(binding("p", "a"), exists: true)
        #expect(drain(&propagation) == ["+a"])
        propagation.set(binding("p", "a"), exists: false)
        propagation.set(binding("q", "brief"), exists: true)
        propagation.set(binding("q", "brief"), exists: false)
        #expect(drain(&propagation) == [])
        propagation.resend(binding("q", "a"))
        #expect(drain(&propagation) == ["+a"])
        propagation.resend(binding("q", "a"))
        propagation.setAll([binding("q", "b")])
        #expect(drain(&propagation) == ["+b", "-a"])
    }
}
