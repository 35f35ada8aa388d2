import AMQP
import MQTT
import Messages
import Primitives
import Testing

@Suite struct MQTTConversionTests {
    private func message(
        _ topic: String = "a/b", _ qos: QoS = .atLeastOnce, isForeign: Bool = false,
        _ write: (inout ByteWriter) -> Void = { _ in }
    ) throws -> MQTTMessage {
        var writer = ByteWriter()
        write(&writer)
        let allowed: PropertySet = [
            .payloadFormat, .messageExpiry, .contentType, .responseTopic, .correlationData, .userProperty,
        ]
        return try writer.take().withUnsafeBytes { encoded in
            let properties = try Properties(encoded, allowing: allowed)
            return Bytes(topic).withUnsafeBytes { topic in
                Bytes("body").withUnsafeBytes {
                    MQTTMessage(topic: topic, qos: qos, isForeign: isForeign, properties: properties, payload: $0)
                }
            }
        }
    }

    private func toMQTT(_ properties: BasicProperties, key: String = "a.b") throws -> MQTTMessage? {
        var head = EnvelopeHead()
        Bytes("amq.topic").withUnsafeBytes { exchange in
            Bytes(key).withUnsafeBytes { head.begin(exchange: exchange, routingKey: $0) }
        }
        properties.encoded().withUnsafeBytes { head.finish(properties: $0) }
        let envelope = Bytes("body").withUnsafeBytes { head.message(body: $0) }
        return try envelope.withUnsafeBytes { buffer throws in MQTTConversion.message(from: try MessageView(buffer)) }
    }

    private func properties(_ headers: FieldTable?, deliveryMode: UInt8? = 2) -> BasicProperties {
        var properties = BasicProperties()
        (properties.headers, properties.deliveryMode) = (headers, deliveryMode)
        return properties
    }

    @Test func propertiesAreMappedAsInRabbitMQ() throws {
        let mqtt = try message(isForeign: true) {
            $0.write(.messageExpiry, 3)
            $0.write(.contentType, Bytes("text/plain"))
            $0.write(.responseTopic, Bytes("r/s"))
            $0.write(.correlationData, Bytes("id"))
            $0.writeUserProperty(Bytes("k"), Bytes("v"))
        }
        var amqp = properties(["x-reply-to-topic": .string("r.s"), "k": .string("v")])
        (amqp.contentType, amqp.correlationID, amqp.expiration) = ("text/plain", "id", "3000")
        #expect(MQTTConversion.properties(of: mqtt) == amqp)
        #expect(try toMQTT(amqp) == mqtt)
    }

    @Test func theQoSFollowsTheDeliveryMode() throws {
        #expect(MQTTConversion.properties(of: try message("a", .atMostOnce)) == properties(nil, deliveryMode: 1))
        let modes: [UInt8?] = [nil, 1, 2]
        let levels = try modes.map { try toMQTT(properties(nil, deliveryMode: $0))?.qos }
        #expect(levels == [.atMostOnce, .atMostOnce, .atLeastOnce])
    }

    @Test(arguments: [[0xFF], [0], [UInt8](repeating: 65, count: 256)] as [[UInt8]])
    func correlationDataThatIsNoShortStringBecomesAHeader(data: [UInt8]) throws {
        let mqtt = try message(isForeign: true) { $0.write(.correlationData, Bytes(data)) }
        let amqp = MQTTConversion.properties(of: mqtt)
        #expect(amqp.correlationID == nil)
        #expect(amqp.headers?["x-correlation-id"]?.longString == Bytes(data))
        #expect(try toMQTT(amqp) == mqtt)
    }

    @Test func onlyTextNumbersAndBooleansBecomeUserProperties() throws {
        let headers: FieldTable = [
            "n": .int16(-5), "d": .double(1.5), "b": .bool(true), "table": .table([:]), "array": .array([]),
            "void": .void, "bytes": .bytes(Bytes([1])), "zero": .string("\0"),
            "long": .string(String(repeating: "x", count: 65_536)),
        ]
        let expected = try message(isForeign: true) { writer in
            for (name, value) in [("n", "-5"), ("d", "1.5"), ("b", "true")] {
                writer.writeUserProperty(Bytes(name), Bytes(value))
            }
        }
        #expect(try toMQTT(properties(headers)) == expected)
    }

    @Test(
        arguments: [("0", 0), ("1", 1), ("2000", 2), ("18446744073709551615", .max), ("x", nil)] as [(String, UInt32?)])
    func anExpirationIsRoundedUpToSeconds(expiration: String, seconds: UInt32?) throws {
        var amqp = BasicProperties()
        amqp.expiration = expiration
        #expect(try #require(try toMQTT(amqp)).expiry == seconds)
    }

    @Test func fieldsThatRabbitMQDropsSurviveARoundTrip() throws {
        let long = String(repeating: "x", count: 256)
        let mqtt = try message("spBv1.0/a", .exactlyOnce, isForeign: true) { writer in
            writer.write(.payloadFormat, 1)
            writer.write(.contentType, Bytes(long))
            writer.write(.responseTopic, Bytes("r.s/t"))
            for (position, name) in ["k", "k", "CC", "BCC", "x-mqtt-topic", long].enumerated() {
                writer.writeUserProperty(Bytes(name), Bytes("\(position)"))
            }
        }
        let amqp = MQTTConversion.properties(of: mqtt)
        #expect(try toMQTT(amqp, key: "spBv1.0.a") == mqtt)
        // These two headers would route the message to keys for which no permission was checked.
        #expect(amqp.headers?["CC"] == nil && amqp.headers?["BCC"] == nil)
    }

    @Test(arguments: ["other", "a/b/#", "a/b/c"])
    func theTopicHeaderCannotNameAnotherRoutingKey(topic: String) throws {
        #expect(try toMQTT(properties(["x-mqtt-topic": .string(topic)]))?.topic == Bytes("a/b"))
    }

    @Test(arguments: ["", "a.#", "a+", "a\n", "$SYS.a"])
    func routingKeyThatIsNoValidTopicIsNotConverted(key: String) throws {
        #expect(try toMQTT(BasicProperties(), key: key) == nil)
        let reply = try toMQTT(properties(["x-reply-to-topic": .string(key), "k": .string("v")]))
        #expect(try reply == message(isForeign: true) { $0.writeUserProperty(Bytes("k"), Bytes("v")) })
    }
}
