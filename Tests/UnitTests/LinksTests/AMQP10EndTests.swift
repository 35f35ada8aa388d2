import AMQP10
import Links
import Primitives
import Testing
import Topology

@Suite struct AMQP10EndTests {
    /// A valid shovel between two AMQP 1.0 ends, with some keys replaced. Null removes a key.
    private func shovel(_ changes: TopologyArguments = [:]) throws(InvalidDefinition) -> ShovelDefinition {
        let base: TopologyArguments = [
            "src-protocol": .string("amqp10"), "src-uri": .string("amqp://"), "src-address": .string("/queues/a%20b"),
            "dest-protocol": .string("amqp10"), "dest-uri": .string("amqp://"), "dest-address": .string("c"),
        ]
        return try ShovelDefinition(
            .table(TopologyArguments((changes.fields + base.fields).map { ($0.name, $0.value) })))
    }

    @Test func readsAddressesAndTheOptionsOfAURI() throws {
        let uri = "amqp://u:p@host?sasl=anon&hostname=vhost:v&idle_time_out=5000&max_frame_size=512&container_id=c"
        let definition = try shovel(["src-uri": .string(uri), "src-queue": .string(""), "dest-queue-args": .list([])])
        #expect(definition.source == .address("/queues/a%20b") && definition.target == .address("c"))
        let settings = try #require(definition.sourceURIs[0].amqp10)
        #expect(settings.mechanism == .anon && settings.hostname == "vhost:v" && settings.containerID == "c")
        #expect(settings.idleTimeout == 5_000 && definition.sourceURIs[0].frameMax == 512)
        #expect(try LinkURI(parsing: "amqp://host?sasl=other").amqp10 == nil)
    }

    private static let refusals: [(TopologyArguments, String)] = [
        (["src-address": .void], "'src-address' is required"),
        (["dest-exchange": .string("x")], "'dest-exchange' cannot be set"),
        (["src-delete-after": .string("queue-length")], "cannot be queue-length"),
        (["dest-address": .string("a b")], "same queue"),
        (["dest-protocol": .void, "dest-address": .void, "dest-queue": .string("a b")], "same queue"),
        (["src-uri": .string("amqp://?hostname=vhost:other")], "without a host"),
        (["src-uri": .string("amqp://u:secret@?sasl=anon")], "without a host"),
        (["src-uri": .string("amqp://host?sasl=plain")], "no user"),
        (["src-uri": .string("amqp://host?sasl=secret")], "sasl must be"),
        (["src-uri": .string("amqp://host?max_frame_size=511")], "at least 512"),
        (["dest-properties": .table(["colour": .string("red")])], "unknown key 'colour'"),
        (["dest-message-annotations": .table(["a": .int(1)])], "must begin with x-"),
        (["dest-application-properties": .table(["a": .list([])])], "strings, numbers or booleans"),
    ]

    @Test(arguments: refusals) func refusesInvalidDefinitions(changes: TopologyArguments, reason: String) throws {
        let error = try #require(throws: InvalidDefinition.self) { try shovel(changes) }
        #expect(error.description.contains(reason) && !error.description.contains("secret"))
    }

    private func section(_ section: MessageSection, _ value: AMQP10Value) -> [UInt8] {
        var writer = ByteWriter()
        writer.writeAMQP10Descriptor(section)
        writer.writeAMQP10(value)
        return writer.take().toArray()
    }

    private func apply(_ changes: TopologyArguments, to payloads: [UInt8]...) throws -> [[UInt8]] {
        var messages = payloads.map { payload in
            var message = LinkMessage()
            message.body = Bytes(payload)
            return message
        }
        try shovel(changes).sectionChanges.apply(to: &messages)
        return messages.map { $0.body.toArray() }
    }

    /// Properties with a message ID, and a value, in encodings that Warren would not choose.
    private let bare: [UInt8] = [0, 0x53, 0x73, 0xC0, 3, 1, 0x53, 7, 0, 0x53, 0x77, 0x70, 0, 0, 0, 1]

    @Test func keepsTheBareMessageAndDropsDeliveryAnnotations() throws {
        let header = section(.header, .list([.boolean(true)]))
        let hop = section(.deliveryAnnotations, .map([AMQP10Value.Pair(.symbol("x-hop"), .null)]))
        #expect(try apply([:], to: bare, header + hop + bare, [1, 2]) == [bare, header + bare, [1, 2]])
        let annotations = section(.messageAnnotations, .map([AMQP10Value.Pair(.symbol("x-a"), .long(1))]))
        let changes: TopologyArguments = ["dest-message-annotations": .table(["x-a": .int(1)])]
        #expect(try apply(changes, to: [1, 2], header + bare) == [[1, 2], header + annotations + bare])
    }

    @Test func mergesConfiguredPropertiesIntoTheMessage() throws {
        let changes: TopologyArguments = [
            "dest-properties": .table(["subject": .string("s")]),
            "dest-application-properties": .table(["b": .bool(true)]),
        ]
        let (a, b) = (AMQP10Value.Pair(.string("a"), .null), AMQP10Value.Pair(.string("b"), .boolean(true)))
        let originalSection = section(.applicationProperties, .map([AMQP10Value.Pair(.string("b"), .null), a]))
        let (properties, body) = (Array(bare[..<8]), Array(bare[8...]))
        let mergedSection = section(.properties, .list([.ulong(7), .null, .null, .string("s")]))
        let expected = mergedSection + section(.applicationProperties, .map([a, b])) + body
        #expect(try apply(changes, to: properties + originalSection + body) == [expected])
    }
}
