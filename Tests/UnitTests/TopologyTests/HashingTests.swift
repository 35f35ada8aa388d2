import Primitives
import Testing
import Topology

/// Exchanges that route each message to exactly one of their bindings.
@Suite struct HashingTests {
    private static func harness(
        _ type: ExchangeType, _ weights: [(String, String)], _ arguments: TopologyArguments = [:]
    ) -> Harness {
        var harness = Harness.bootstrapped()
        harness.declareExchange("x", type, arguments: arguments)
        for (queue, weight) in weights {
            harness.declareQueue(queue)
            harness.bind("x", .queue(queue), weight)
        }
        return harness
    }

    /// The queue of each of many keys.
    private static func spread(_ harness: Harness) -> [String] {
        (0..<8_000).flatMap { harness.route("x", "key-\($0)") ?? [] }
    }

    @Test func keysAreDistributedByWeightAndMoveMinimally() throws {
        var harness = HashingTests.harness(.consistentHash, [("a", "1"), ("b", "1"), ("c", "2"), ("d", "4")])
        let before = HashingTests.spread(harness)
        #expect(before.count == 8_000)
        for (queue, fairCount) in [("a", 1_000), ("b", 1_000), ("c", 2_000), ("d", 4_000)] {
            let count = before.count { $0 == queue }
            #expect(abs(count - fairCount) < fairCount / 8, "\(queue): \(count)")
        }
        #expect(HashingTests.spread(harness) == before)
        harness.topology = try harness.restored()
        #expect(HashingTests.spread(harness) == before)

        harness.declareQueue("e")
        harness.bind("x", .queue("e"), "2")
        let more = HashingTests.spread(harness)
        #expect(zip(before, more).allSatisfy { $0 == $1 || $1 == "e" })
        harness.unbind("x", .queue("e"), "2")
        harness.apply(.deleteQueue(vhost: "/", name: "b", expected: nil))
        let fewer = HashingTests.spread(harness)
        #expect(zip(before, fewer).allSatisfy { $0 == $1 || $0 == "b" })
        #expect(!fewer.contains("b"))
    }

    @Test func hashHeaderOrPropertyReplacesTheRoutingKey() {
        let weights = (0..<8).map { ("q\($0)", "1") }
        let byHeader = HashingTests.harness(.consistentHash, weights, ["hash-header": .string("id")])
        let headers = (0..<100).map { byHeader.route("x", "k", headers: ["id": .int($0)]) }
        #expect(Set(headers).count == 8)
        #expect(byHeader.route("x", "other", headers: ["id": .int(0)]) == headers[0])
        #expect(byHeader.route("x", "k")?.count == 1)
        let byProperty = HashingTests.harness(
            .consistentHash, weights, ["hash-property": .string("message_id")])
        let properties = (0..<100).map { byProperty.route("x", "k", properties: [.messageID: .string("\($0)")]) }
        #expect(Set(properties).count == 8)
    }

    @Test(arguments: [
        ("one", "The binding key must be an integer: <<\"one\">>"), ("0", "The binding key must be greater than 0"),
        ("10001", "The binding key must not exceed 10000"),
    ])
    func invalidWeightsAreRefused(_ key: String, _ reason: String) {
        var harness = HashingTests.harness(.consistentHash, [("a", "10000")])
        #expect(harness.bind("x", .queue("a"), key) == .invalid(reason))
    }

    @Test(
        arguments: [
            ([:], nil), (["hash-header": .string("h")], nil), (["hash-property": .string("timestamp")], nil),
            (["hash-property": .string("type")], "Unsupported property: type"),
            (
                ["hash-header": .string("h"), "hash-property": .string("timestamp")],
                "hash-header and hash-property are mutually exclusive"
            ),
        ] as [(TopologyArguments, String?)])
    func hashArgumentsAreValidated(_ arguments: TopologyArguments, _ problem: String?) {
        let record = ExchangeRecord(
            vhost: "/", name: "x", type: .consistentHash, durable: true, arguments: arguments)
        #expect(record.problem == problem)
    }

    @Test func modulusAndRandomReachEveryQueue() {
        let weights = (0..<5).map { ("q\($0)", "") }
        let modulus = HashingTests.harness(.modulusHash, weights)
        #expect(Set(HashingTests.spread(modulus)).count == 5)
        #expect(modulus.route("x", "k") == modulus.route("x", "k"))
        let random = HashingTests.harness(.random, weights)
        let reachedQueues = (0..<100).map { random.route("x", "k", seed: $0) }
        #expect(Set(reachedQueues).count == 5 && reachedQueues.allSatisfy { $0?.count == 1 })
        #expect(HashingTests.harness(.random, []).route("x", "k") == [])
    }
}
