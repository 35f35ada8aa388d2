import Gateway
import Settings
import Testing
import Topology

@Suite struct StaticShovelTests {
    private func configuration(_ values: KeyValuePairs<String, String>) throws -> ServerConfiguration {
        let settings = values.map { Setting(key: "shovel.static." + $0.key, value: $0.value, origin: "test") }
        var configuration = try ServerConfiguration(settings)
        configuration.resolveStaticShovels { name, _ in name == "invalid" ? "it is invalid" : nil }
        return configuration
    }

    @Test func keysBecomeAShovelParameter() throws {
        let shovels = try configuration([
            "a.src_uri": "amqp://", "a.src-queue": "7", "a.dest-uri.2": "amqp://y", "a.dest-uri.1": "amqp://x",
            "a.dest-queue-args.x-max-length": "7",
        ]).staticShovels
        let expected: TopologyArguments = [
            "src-uri": .string("amqp://"), "src-queue": .string("7"),
            "dest-uri": .list([.string("amqp://x"), .string("amqp://y")]),
            "dest-queue-args": .table(["x-max-length": .int(7)]),
        ]
        #expect(shovels.definitions == ["a": .table(expected)])
    }

    @Test(arguments: [
        """
        [{source, [{uris, ["amqp://"]}, {queue, <<>>}, {declarations, ['queue.declare']}]}, {ack_mode, on_confirm},
         {destination, [{uris, ["amqp://x"]}, {publish_fields, [{exchange, <<>>}, {routing_key, <<"q">>}]}]}]
        """,
        """
        [{sources, [{brokers, ["amqp://"]}, {declarations, [{'queue.declare', [exclusive]}]}]}, {queue, <<>>},
         {destinations, [{brokers, ["amqp://x"]}]}, {ack_mode, on_confirm},
         {publish_fields, [{exchange, <<>>}, {routing_key, <<"q">>}]}]
        """,
    ])
    func bothRabbitMQFormatsGetADurableQueue(term: String) throws {
        let declaration: TopologyArguments = [
            "method": .string("queue.declare"), "queue": .string("shovel: a.b"), "durable": .bool(true),
            "arguments": .table(["x-expires": .int(86_400_000)]),
        ]
        let expected: TopologyArguments = [
            "src-uri": .list([.string("amqp://")]), "src-queue": .string("shovel: a.b"), "src-predeclared": .bool(true),
            "src-declarations": .list([.table(declaration)]), "ack-mode": .string("on-confirm"),
            "dest-uri": .list([.string("amqp://x")]), "dest-queue": .string("q"), "dest-predeclared": .bool(true),
        ]
        #expect(try configuration(["a.b": term]).staticShovels.definitions == ["a.b": .table(expected)])
    }

    @Test func invalidShovelIsOnlyAWarning() throws {
        let configuration = try configuration(["invalid.src-queue": "a", "malformed": "[{source"])
        #expect(configuration.staticShovels.definitions == ["invalid": nil, "malformed": nil])
        #expect(configuration.warnings.count { $0.contains("has no effect") } == 2)
    }
}
