import AMQP
import AMQP10
import Messages
import Primitives
import Testing

@Suite struct MessageConversionTests {
    private struct Parts: Equatable {
        var exchange = "e"
        var key = "k"
        var properties = BasicProperties()
        var body = Bytes("body")

        var envelope: Bytes {
            var head = EnvelopeHead()
            Bytes(exchange).withUnsafeBytes { exchange in
                Bytes(key).withUnsafeBytes { head.begin(exchange: exchange, routingKey: $0) }
            }
            properties.encoded().withUnsafeBytes { head.finish(properties: $0) }
            return body.withUnsafeBytes { head.message(body: $0) }
        }
    }

    private func parts(_ envelope: Bytes) throws -> Parts {
        try envelope.withUnsafeBytes { buffer throws -> Parts in
            let view = try MessageView(buffer)
            return Parts(
                exchange: String(decoding: view.exchange, as: UTF8.self),
                key: String(decoding: view.routingKey, as: UTF8.self),
                properties: try BasicProperties(decoding: view.properties), body: Bytes(copying: view.body))
        }
    }

    private func toAMQP10(_ parts: Parts) throws -> Bytes {
        var writer = ByteWriter()
        try parts.envelope.withUnsafeBytes { buffer throws in
            MessageConversion.appendAMQP10(of: try MessageView(buffer), to: &writer)
        }
        return writer.take()
    }

    private func fromAMQP10(_ message: Bytes, offset: UInt64? = nil) throws -> Parts {
        var writer = ByteWriter()
        message.withUnsafeBytes {
            MessageConversion.appendEnvelope(ofAMQP10: $0, stream: Bytes("stream"), offset: offset, to: &writer)
        }
        return try parts(writer.take())
    }

    private func sections(_ sections: [(MessageSection, AMQP10Value)]) -> Bytes {
        var writer = ByteWriter()
        for (section, value) in sections {
            writer.writeAMQP10Descriptor(section)
            writer.writeAMQP10(value)
        }
        return writer.take()
    }

    private var full: Parts {
        var message = Parts()
        message.properties.contentType = "text/plain"
        message.properties.contentEncoding = "gzip"
        message.properties.headers = [
            "text": "é", "small": .int8(-1), "bytes": .bytes(Bytes("b")), "time": .timestamp(7), "none": .void,
            "x-table": .table(["list": .array([1, true])]), "CC": .array(["copy"]),
        ]
        message.properties.deliveryMode = 2
        message.properties.priority = 3
        message.properties.correlationID = "c"
        message.properties.replyTo = "a/b é"
        message.properties.expiration = "60000"
        message.properties.messageID = "urn:uuid:00112233-4455-6677-0899-aabbccddeeff"
        message.properties.timestamp = 1_700_000_000
        message.properties.type = "order"
        message.properties.userID = "guest"
        message.properties.appID = "shop"
        return message
    }

    @Test func aMessageSurvivesARoundTrip() throws {
        #expect(try fromAMQP10(try toAMQP10(full)) == full)
    }

    @Test func propertiesMapToTheSameSectionsAsInRabbitMQ() throws {
        let encoded = try toAMQP10(full)
        let (fields, annotations, names) = try encoded.withUnsafeBytes {
            buffer throws -> ([AMQP10Value], [AMQP10Value], [AMQP10Value]) in
            let message = try AMQP10Message(buffer)
            return (
                [message[.durable], message[.ttl], message[.messageID], message[.replyTo], message[.creationTime]],
                message.annotations.map(\.key), message.applicationProperties.map(\.key)
            )
        }
        let uuid = AMQP10Value.Bits128(high: 0x0011_2233_4455_6677, low: 0x0899_AABB_CCDD_EEFF)
        let expected: [AMQP10Value] = [
            .boolean(true), .uint(60_000), .uuid(uuid), .string("/queues/a%2Fb%20%C3%A9"),
            .timestamp(1_700_000_000_000),
        ]
        let symbols = ["x-exchange", "x-routing-key", "x-basic-type", "x-table", "x-cc"].map(AMQP10Value.symbol)
        let strings = ["text", "small", "bytes", "time", "none"].map(AMQP10Value.string)
        #expect(fields == expected)
        #expect(annotations == symbols)
        #expect(names == strings)
    }

    @Test func nonAMQPBytesBecomeTheBody() throws {
        var expected = Parts(exchange: "", key: "stream", body: Bytes("not AMQP"))
        expected.properties.deliveryMode = 1
        expected.properties.headers = ["x-stream-offset": .int64(9)]
        #expect(try fromAMQP10(expected.body, offset: 9) == expected)
        #expect(try fromAMQP10(sections([(.data, .binary(expected.body))]), offset: 9) == expected)
    }

    @Test func valuesThatDoNotFitAPropertyArePreserved() throws {
        let body = sections([(.value, .list([.int(1)]))])
        let id = String(repeating: "i", count: 256)
        let converted = try fromAMQP10(sections([(.properties, .list([.string(id)])), (.value, .list([.int(1)]))]))
        #expect(converted.body == body && converted.properties.type == "amqp-1.0")
        #expect(converted.properties.messageID == nil && converted.properties.headers?["x-message-id"] == .string(id))
    }

    @Test func theOffsetIsAddedOnce() throws {
        func withOffset(_ message: Parts, _ offset: UInt64) throws -> Parts {
            var writer = ByteWriter()
            try message.envelope.withUnsafeBytes { buffer throws in
                MessageConversion.appendEnvelope(try MessageView(buffer), offset: offset, to: &writer)
            }
            return try parts(writer.take())
        }
        for message in [Parts(), full] {
            var expected = message
            let field = FieldTable.Field("x-stream-offset", .int64(2))
            expected.properties.headers = FieldTable((message.properties.headers?.fields ?? []) + [field])
            #expect(try withOffset(message, 2) == expected)
            #expect(try withOffset(try withOffset(message, 1), 2) == expected)
        }
    }
}
