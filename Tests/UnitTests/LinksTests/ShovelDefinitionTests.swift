import AMQP
import Links
import Primitives
import Testing
import Topology

@Suite struct ShovelDefinitionTests {
    /// A valid shovel with some keys replaced. Null removes a key.
    private func shovel(_ changes: TopologyArguments = [:]) throws(InvalidDefinition) -> ShovelDefinition {
        let base: TopologyArguments = [
            "src-uri": .string("amqp://"), "src-queue": .string("a"), "dest-uri": .string("amqp:///%2F"),
            "dest-queue": .string("b"),
        ]
        return try ShovelDefinition(
            .table(TopologyArguments((changes.fields + base.fields).map { ($0.name, $0.value) })))
    }

    @Test func hasRabbitMQsDefaults() throws {
        let definition = try shovel()
        #expect(definition.source == .queue("a") && definition.target == .queue("b"))
        #expect(definition.prefetch == 1_000 && definition.reconnectDelay == .seconds(5))
        #expect(definition.deleteAfter == .never && !definition.addsForwardHeaders)
    }

    @Test func readsOptions() throws {
        let definition = try shovel([
            "src-protocol": .string("local"), "src-queue-args": .list([]), "src-consumer-name": .string("tag"),
            "src-consumer-args": .table(["x-priority": .int(3)]), "dest-queue-args": .table(["x-max-length": .int(9)]),
            "src-predeclared": .bool(true), "dest-deduplicate": .string("false"), "internal": .bool(true),
            "src-delete-after-duration": .int(1), "dest-exchange-key": .string("ignored"),
            "dest-publish-properties": .table(["delivery_mode": .int(2), "expiration": .int(50), "type": .string("t")]),
        ])
        #expect(definition.sourceProtocol == "local" && definition.consumerTag == "tag")
        #expect(definition.consumerArguments["x-priority"] == .int64(3))
        #expect(definition.targetQueueArguments["x-max-length"] == .int64(9))
        #expect(definition.isSourcePredeclared && !definition.isTargetPredeclared && definition.isInternal)
        #expect(definition.deleteAfterDuration == .seconds(60))
        let properties = definition.publishProperties
        #expect(properties.deliveryMode == 2 && properties.expiration == "50" && properties.type == "t")
        #expect(definition.target == .queue("b"))
    }

    @Test func readsExchanges() throws {
        let definition = try shovel([
            "src-queue": .string(""), "src-exchange": .string("x"), "dest-queue": .void,
            "dest-uri": .string("amqp://host"),
        ])
        #expect(definition.source == .exchange("x", key: "") && definition.target == .exchange(nil, key: nil))
        let target = try shovel(["dest-queue": .void, "dest-exchange": .string(""), "dest-exchange-key": .string("k")])
        #expect(target.target == .exchange("", key: "k"))
    }

    @Test func currentNamesWinOverOldOnes() throws {
        let definition = try shovel([
            "prefetch-count": .int(1), "src-prefetch-count": .string("2"), "delete-after": .string("queue-length"),
            "add-forward-headers": .bool(true), "add-timestamp-header": .bool(true),
            "publish-properties": .table(["priority": .int(4)]),
        ])
        #expect(definition.prefetch == 2 && definition.deleteAfter == .queueLength)
        #expect(definition.addsForwardHeaders && definition.addsTimestampHeader)
        #expect(definition.publishProperties.priority == 4)
    }

    @Test func numericOptionsAreClamped() throws {
        #expect(try shovel(["src-prefetch-count": .int(0)]).prefetch == 1_000)
        #expect(try shovel(["src-prefetch-count": .int(.max)]).prefetch == 65_535)
        #expect(try shovel(["src-delete-after": .double(bits: 7.0.bitPattern)]).deleteAfter == .count(7))
        #expect(try shovel(["reconnect-delay": .int(0)]).reconnectDelay == nil)
        #expect(try shovel(["reconnect-delay": .string("0.5")]).reconnectDelay == .milliseconds(500))
        #expect(try shovel(["reconnect-delay": .int(.max)]).reconnectDelay == .seconds(100 * 365 * 86_400))
    }

    @Test func allowsTheSameQueueUnlessItWouldLoopForever() throws {
        let same = TopologyValue.string("a")
        #expect(try shovel(["dest-queue": same, "src-delete-after": .int(1)]).target == .queue("a"))
        #expect(try shovel(["dest-queue": same, "dest-uri": .string("amqp:///other")]).target == .queue("a"))
        #expect(try shovel(["dest-queue": same, "dest-uri": .string("amqp://host")]).target == .queue("a"))
    }

    private static let refusals: [(TopologyArguments, String)] = [
        (["src-uri": .void], "'src-uri' is required"),
        (["dest-uri": .string("amqp://u:secret")], "'dest-uri' is invalid"),
        (["colour": .int(1)], "unknown key 'colour'"),
        (["amqp://u:secret@h": .int(1)], "unknown key"),
        (["src-protocol": .string("amqp10"), "src-address": .string("a")], "'src-queue' cannot be set"),
        (["dest-address": .string("a")], "'dest-address' cannot be set"),
        (["dest-protocol": .string("stomp")], "'dest-protocol' must be one of"),
        (["src-queue": .void], "exactly one"),
        (["src-exchange": .string("x")], "exactly one"),
        (["dest-exchange": .string("x")], "only one"),
        (["dest-queue": .string(String(repeating: "q", count: 256))], "255 bytes"),
        (["dest-queue": .string("a")], "same queue"),
        (["dest-queue": .void], "same queue"),
        (
            ["src-queue": .void, "src-exchange": .string("x"), "dest-queue": .void, "dest-exchange": .string("x")],
            "same"
        ),
        (["dest-keep-routing": .bool(true), "dest-uri": .string("amqp://host")], "without host or user"),
        (["dest-uri": .string("amqp://a,amqp://b")], "several URIs"),
        (["dest-queue": .void, "dest-exchange": .string(""), "dest-exchange-key": .string("a")], "same queue"),
        (["ack-mode": .string("no-ack"), "src-delete-after": .int(1)], "no-ack"),
        (["delete-after": .int(-1)], "'delete-after' must be"),
        (["src-delete-after-duration": .int(0)], "more than 0"),
        (["reconnect-delay": .double(bits: Double.nan.bitPattern)], "number of seconds"),
        (["src-prefetch-count": .double(bits: 1.5.bitPattern)], "whole number"),
        (["src-predeclared": .int(1)], "true or false"),
        (["dest-queue-args": .table(["x-max-length": .string("many")])], "'x-max-length'"),
        (["src-consumer-args": .int(1)], "must be an object"),
        (["dest-publish-properties": .table(["headers": .table([:])])], "unknown key 'headers'"),
        (["dest-publish-properties": .table(["priority": .int(256)])], "at most 255"),
    ]

    @Test(arguments: refusals) func refusesInvalidDefinitions(changes: TopologyArguments, reason: String) throws {
        let error = try #require(throws: InvalidDefinition.self) { try shovel(changes) }
        #expect(error.description.contains(reason) && !error.description.contains("secret"))
    }
}
