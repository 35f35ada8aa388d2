import AMQP
import AMQP10
import Messages
import Primitives
import Testing

/// How a published AMQP 1.0 message is stored in an envelope, and delivered from it to an AMQP 1.0 consumer.
@Suite struct InboundAMQP10MessageTests {
    private typealias Sections = [(MessageSection, AMQP10Value)]

    private let body: Sections = [(.data, .binary(Bytes("body")))]

    private func encode(_ sections: Sections) -> Bytes {
        var writer = ByteWriter()
        for (section, value) in sections {
            writer.writeAMQP10Descriptor(section)
            writer.writeAMQP10(value)
        }
        return writer.take()
    }

    private func map(_ entries: KeyValuePairs<String, AMQP10Value>) -> AMQP10Value {
        .map(entries.map { .init(.symbol($0), $1) })
    }

    private func store(_ sections: Sections) throws -> Bytes {
        try encode(sections).withUnsafeBytes { message in
            var properties = ByteWriter()
            try InboundAMQP10Message(message, now: WallTime(milliseconds: 1_000)).appendBrokerProperties(
                to: &properties)
            var head = EnvelopeHead()
            Bytes("name").withUnsafeBytes { head.begin(exchange: $0, routingKey: $0, format: .amqp10) }
            properties.withUnsafeBytes { head.finish(properties: $0) }
            return head.message(body: message)
        }
    }

    private func brokerProperties(_ sections: Sections) throws -> BasicProperties? {
        try store(sections + body).withUnsafeBytes { try MessageView($0).decodedProperties }
    }

    private func deliver(_ envelope: Bytes) throws -> Bytes {
        var writer = ByteWriter()
        try envelope.withUnsafeBytes {
            try MessageView($0).appendAMQP10(isFirstDelivery: false, failures: 3, to: &writer)
        }
        return writer.take()
    }

    private func annotate(_ envelope: Bytes, _ name: String, _ value: AMQP10Value) throws -> Bytes {
        var writer = ByteWriter()
        writer.writeAMQP10(value)
        let annotations = [(name: Bytes(name), value: writer.take())]
        try envelope.withUnsafeBytes { try MessageView($0).append(annotatedWith: annotations, to: &writer) }
        return writer.take()
    }

    @Test func brokerPropertiesHoldOnlyFieldsThatTheBrokerUses() throws {
        let properties = try brokerProperties([
            (.header, .list([.boolean(true), .ubyte(7), .uint(500)])),
            (.messageAnnotations, map(["x-cc": .list([.string("k")]), "x-other": .int(1)])),
            (.properties, .list([.string("id"), .binary(Bytes("guest"))])),
            (.applicationProperties, map(["x-trace": .string("t"), "plain": .int(2), "x-cc": .int(3)])),
        ])
        var expected = BasicProperties()
        (expected.deliveryMode, expected.priority, expected.expiration, expected.userID) = (2, 7, "500", "guest")
        expected.headers = ["CC": .array(["k"]), "x-trace": "t"]
        #expect(properties == expected)
    }

    @Test func delaysBecomeOneHeader() throws {
        func delay(_ annotations: AMQP10Value) throws -> FieldValue? {
            try brokerProperties([(.messageAnnotations, annotations)])?.headers?["x-delay"]
        }
        #expect(try delay(map(["x-opt-delivery-delay": .uint(40)])) == .int64(40))
        #expect(try delay(map(["x-opt-delivery-time": .timestamp(1_250)])) == .int64(250))
        #expect(try delay(map(["x-opt-delivery-time": .long(900)])) == nil)
        // A republished message has the negated delay that the broker set. Only a new delay request delays it again.
        #expect(try delay(map(["x-opt-delivery-delay": .long(-40), "x-delay": .long(-40)])) == .int64(-40))
        #expect(try delay(map(["x-opt-delivery-delay": .uint(40), "x-delay": .long(-40)])) == .int64(40))
        #expect(try delay(map(["x-delay": .long(-40), "x-opt-delivery-time": .timestamp(1_040)])) == .int64(40))
        #expect(throws: DecodingFailure.self) { try delay(map(["x-opt-delivery-delay": .string("soon")])) }
    }

    @Test func sectionsMustBeInOrder() {
        let value: Sections = [(.value, .null)]
        for sections in [[], body + [(.header, .list([]))], body + value, value + value, [(.data, .string("a"))]] {
            #expect(throws: DecodingFailure.self) { try store(sections) }
        }
        #expect(throws: Never.self) { try store(body + body + [(.footer, map([:]))]) }
    }

    @Test func deliveryAnnotationsMayComeLast() throws {
        let (hop, footer): (Sections, Sections) = ([(.deliveryAnnotations, map(["x": .int(1)]))], [(.footer, map([:]))])
        for sections in [body, body + footer, [(.properties, .list([]))]] {
            #expect(try deliver(store(sections + hop)) == deliver(store(sections)))
        }
        #expect(throws: DecodingFailure.self) { try store(body + hop + body) }
    }

    @Test func oversizedHeadersAreDetectedWithoutConversion() throws {
        func sizes(_ names: [String]) throws -> (least: Int?, converted: Int) {
            let properties = AMQP10Value.map(names.map { .init(.string($0), .null) })
            return try store([(.applicationProperties, properties)] + body).withUnsafeBytes {
                let envelope = try MessageView($0)
                let headers = MessageConversion.amqp091Properties(of: envelope).encoded()
                return (MessageConversion.headerSize(of: envelope, exceeding: 500), headers.count)
            }
        }
        let many = try sizes((0..<200).map { "p\($0)" })
        #expect((501...many.converted).contains(try #require(many.least)))
        // Repeated names become one header, and the attached original sections can be omitted.
        #expect(try sizes(Array(repeating: "name", count: 200)).least == nil)
    }

    @Test func aDeliveryHasANewHeaderAndTheSameBareMessage() throws {
        let bare: Sections = [(.properties, .list([.ulong(5)])), (.value, .string("v")), (.footer, map(["f": .null]))]
        let head: Sections = [
            (.header, .list([.boolean(true), .null, .uint(9), .boolean(true), .uint(77)])),
            (.deliveryAnnotations, map(["x-hop": .int(1)])),
            (.messageAnnotations, map(["x-exchange": .string("forged"), "x-own": .char(65)])),
        ]
        let (delivered, tail) = (try deliver(store(head + bare)), encode(bare))
        #expect(delivered[delivered.count - tail.count..<delivered.count] == tail)
        try delivered.withUnsafeBytes { bytes in
            let message = try AMQP10Message(bytes)
            #expect([message[.durable], message[.ttl]] == [.boolean(true), .uint(9)])
            #expect([message[.firstAcquirer], message[.deliveryCount]] == [.boolean(false), .uint(3)])
            let annotations = map(["x-exchange": .string("name"), "x-routing-key": .string("name"), "x-own": .char(65)])
            #expect(.map(message.annotations) == annotations)
        }
    }

    @Test func aConsumersAnnotationsReplaceThoseOfTheSameName() throws {
        let original = try store([(.messageAnnotations, map(["x-a": .int(1), "x-b": .int(2)]))] + body)
        for envelope in [original, try original.withUnsafeBytes { try MessageView($0).amqp091Envelope() }] {
            try deliver(annotate(envelope, "x-a", .string("new"))).withUnsafeBytes { bytes in
                let annotations = try AMQP10Message(bytes).annotations
                #expect(annotations.filter { $0.key.text == "x-a" }.map(\.value) == [.string("new")])
                #expect(annotations[key: "x-b"] == .int(2))
            }
        }
    }
}
