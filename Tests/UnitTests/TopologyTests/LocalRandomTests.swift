import Primitives
import Testing
import Topology

/// `x-local-random` routes a message only to a queue on the node that received it.
@Suite struct LocalRandomTests {
    /// An `x-local-random` exchange, or a delayed exchange that routes like one.
    private static func exchange(isDelayed: Bool) -> ExchangeRecord {
        ExchangeRecord(
            vhost: "/", name: "x", type: isDelayed ? .delayedMessage : .localRandom, durable: true,
            arguments: isDelayed ? ["x-delayed-type": .string("x-local-random")] : [:])
    }

    private static func harness(isDelayed: Bool = false) -> Harness {
        var harness = Harness.bootstrapped()
        harness.apply(.raiseFeatureLevel(.newest))
        let record = exchange(isDelayed: isDelayed)
        #expect(harness.apply(.declareExchange(record)) == .exchange(record, created: true))
        return harness
    }

    @Test(arguments: [false, true])
    func aMessageGoesToOneQueueOfItsNode(isDelayed: Bool) throws {
        var harness = LocalRandomTests.harness(isDelayed: isDelayed)
        for (queue, node) in [("a", 1), ("b", 1), ("c", 2)] as [(String, UInt16)] {
            harness.apply(.declareQueue(.exclusive(queue, node: node, connection: 7)))
            #expect(harness.bind("x", .queue(queue)) == .done)
        }
        func reachedQueues(_ node: UInt16) -> Set<[String]?> {
            Set((0..<50).map { harness.route("x", "key", seed: $0, at: NodeID(node)) })
        }
        #expect(reachedQueues(1) == [["a"], ["b"]])
        #expect(reachedQueues(2) == [["c"]])
        #expect(reachedQueues(3) == [[]])
        // The preferred leader of `d` is node 2.
        harness.declareQueue("d")
        harness.bind("x", .queue("d"))
        #expect(reachedQueues(2) == [["c"], ["d"]])
        harness.topology = try harness.restored()
        #expect(reachedQueues(2) == [["c"], ["d"]])
    }

    @Test func bindingsRequireAnEmptyKeyAndAClassicQueue() {
        var harness = LocalRandomTests.harness()
        harness.declareQueue("a")
        harness.apply(.declareQueue(.quorum("b", arguments: ["x-queue-type": .string("quorum")])))
        harness.apply(.declareQueue(.quorum("c", arguments: ["x-queue-type": .string("classic")])))
        #expect(harness.bind("x", .queue("a")) == .done && harness.bind("x", .queue("c")) == .done)
        #expect(harness.bind("x", .queue("a"), "k") == .invalid("Non empty binding 'k' key not permitted"))
        #expect(
            harness.bind("x", .queue("b"))
                == .invalid("Queue type rabbit_quorum_queue not valid for this exchange type"))
        #expect(harness.bind("x", .exchange("amq.fanout")) == .invalid("Destination not found"))
    }

    /// An older release cannot read this exchange type.
    @Test(arguments: [false, true])
    func declarationRequiresAllNodesToBeUpgraded(isDelayed: Bool) {
        var harness = Harness.bootstrapped()
        let outcome = harness.apply(.declareExchange(LocalRandomTests.exchange(isDelayed: isDelayed)))
        guard case .invalid(let reason) = outcome else {
            Issue.record("declared too early")
            return
        }
        #expect(reason == "upgrade all nodes first")
    }
}
