import Primitives
import Testing
import Topology

@Suite struct HeadersIndexTests {
    @Test(arguments: ["all", "any"]) func routingDoesNotTryEveryBinding(match: String) throws {
        var harness = Harness.bootstrapped()
        let queue = harness.declareQueue("q")
        for number in 0..<1_000 {
            // In an `all` binding, the field that sorts first is the same everywhere.
            let kind: TopologyValue = match == "all" ? .string("order") : .int(Int64(number))
            harness.bind(
                "amq.headers", .queue("q"), "", ["x-match": .string(match), "a-kind": kind, "id": .int(Int64(number))])
        }
        let topology = harness.topology
        let vhost = try #require(topology.virtualHostRef("/"))
        let exchange = try #require(Bytes("amq.headers").withUnsafeBytes { topology.exchangeRef($0, in: vhost) })
        let message: [String: TopologyValue] = ["a-kind": .string("order"), "id": .int(777)]
        var buffer = RouteBuffer()
        var lookups = 0
        func header(_ name: String) -> TopologyValue? {
            lookups += 1
            return message[name]
        }
        topology.route(
            exchange, in: vhost, key: UnsafeRawBufferPointer(start: nil, count: 0), into: &buffer, headers: header)
        #expect(buffer.targets.map(Optional.some) == [queue])
        #expect(lookups < 10)
    }

    @Test func aMessageIsNotSearchedForEveryBoundHeaderName() throws {
        var harness = Harness.bootstrapped()
        for name in ["mine", "others"] { harness.declareQueue(name) }
        for number in 0..<2_000 {
            harness.bind("amq.headers", .queue(number == 42 ? "mine" : "others"), "", ["tenant\(number)": .bool(true)])
        }
        let topology = harness.topology
        let vhost = try #require(topology.virtualHostRef("/"))
        let exchange = try #require(Bytes("amq.headers").withUnsafeBytes { topology.exchangeRef($0, in: vhost) })
        var buffer = RouteBuffer()
        topology.route(
            exchange, in: vhost, key: UnsafeRawBufferPointer(start: nil, count: 0), into: &buffer,
            headers: { $0 == "tenant42" ? .bool(true) : nil }, headerNames: { ["other", "tenant42", "tenant42"] })
        #expect(buffer.targets.map { topology.queue(group: $0)?.name } == ["mine"])
        #expect(buffer.work < 10)
    }

    @Test func valuesThatMatchAcrossTypesAreFound() {
        let pairs: [(TopologyValue, TopologyValue)] = [(.string("a"), .bytes(Bytes("a"))), (.int(7), .timestamp(7))]
        for (bound, sent) in pairs + pairs.map({ ($1, $0) }) + [(.void, .int(1)), (.void, .void)] {
            var harness = Harness.bootstrapped()
            harness.declareQueue("q")
            for key in ["one", "two"] { harness.bind("amq.headers", .queue("q"), key, ["h": bound]) }
            harness.unbind("amq.headers", .queue("q"), "one", ["h": bound])
            #expect(harness.route("amq.headers", "", headers: ["h": sent]) == ["q"])
            harness.unbind("amq.headers", .queue("q"), "two", ["h": bound])
            #expect(harness.route("amq.headers", "", headers: ["h": sent]) == [])
        }
    }
}
