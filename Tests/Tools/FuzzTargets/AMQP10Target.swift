import AMQP
import AMQP10
import Messages
import Primitives

extension FuzzTarget {
    /// An AMQP 1.0 message or the properties of AMQP 0-9-1, which a consumer of another protocol has to convert.
    static let amqp10 = FuzzTarget(
        name: "amqp10", maximumLength: 4_096, seeds: { AMQP10Target.seeds() }, run: { AMQP10Target.run($0) })
}

private enum AMQP10Target {
    static func run(_ input: UnsafeRawBufferPointer) {
        var (reader, skipper) = (ByteReader(input), ByteReader(input))
        if let value = try? reader.readAMQP10Value() {
            let isSkipped = (try? skipper.skipAMQP10Value()) != nil
            promise(isSkipped && skipper.offset == reader.offset, "skipping a value ends where reading it does")
            promiseRoundTrip(value, "a value", encode: encode, decode: decode)
        }
        let envelope = encoded {
            MessageConversion.appendEnvelope(ofAMQP10: input, stream: Bytes("s"), offset: 7, to: &$0)
        }
        envelope.withUnsafeBytes { buffer in
            guard let view = try? MessageView(buffer) else { return promise(false, "any bytes become an envelope") }
            promise(
                view.header("x-stream-offset")?.decoded == .int64(7), "the properties are valid, and have the offset")
            promiseConversion(of: view)
        }
        promiseDelivery(of: input)
        for format in [MessageFormat.amqp091, .amqp10] {
            var head = EnvelopeHead()
            let empty = UnsafeRawBufferPointer(start: nil, count: 0)
            head.begin(exchange: empty, routingKey: empty, format: format)
            head.finish(properties: format == .amqp091 ? input : empty)
            head.message(body: input).withUnsafeBytes { buffer in
                guard let view = try? MessageView(buffer) else { return promise(false, "an envelope can be read") }
                view.withAMQP091 { converted in
                    promise(format == .amqp091 || converted.decodedProperties != nil, "the properties are valid")
                    promiseConversion(of: converted)
                }
            }
        }
    }

    /// Stores a message that a publisher may send, annotates it, and delivers it to a consumer of AMQP 1.0.
    private static func promiseDelivery(of input: UnsafeRawBufferPointer) {
        var stored = ByteWriter()
        guard stored.appendEnvelope(keeping: input, stream: Bytes("s"), offset: 7) else { return }
        let annotated = stored.withUnsafeBytes { buffer in
            encoded { try? MessageView(buffer).append(annotatedWith: [(Bytes("x-a"), encode(.uint(1)))], to: &$0) }
        }
        let delivered = annotated.withUnsafeBytes { buffer in
            encoded { try? MessageView(buffer).appendAMQP10(isFirstDelivery: true, failures: 2, to: &$0) }
        }
        delivered.withUnsafeBytes { message in
            promise(
                (try? InboundAMQP10Message(message, now: .zero)) != nil, "a delivered message can be published again")
            promise(bare(message) == bare(input), "the bare message and the footer are delivered unchanged")
        }
    }

    private static func bare(_ message: UnsafeRawBufferPointer) -> Bytes {
        encoded { writer in
            try? MessageSection.forEach(in: message) { section, _, bytes in
                if section.rawValue >= MessageSection.properties.rawValue { writer.write(bytes) }
            }
        }
    }

    /// Converts an envelope in the format of AMQP 0-9-1 to AMQP 1.0 and back.
    private static func promiseConversion(of view: MessageView) {
        let message = encoded { MessageConversion.appendAMQP10(of: view, to: &$0) }
        let envelope = message.withUnsafeBytes { sections in
            promise((try? AMQP10Message(sections)) != nil, "any envelope becomes a valid message")
            return encoded { MessageConversion.appendEnvelope(ofAMQP10: sections, stream: Bytes("s"), to: &$0) }
        }
        envelope.withUnsafeBytes { buffer in
            guard let returned = try? MessageView(buffer), let after = returned.decodedProperties else {
                return promise(false, "a converted message becomes a valid envelope")
            }
            let before = view.decodedProperties ?? BasicProperties()
            // Originals that the input itself attaches may add properties, and may mark the body as encoded.
            guard before.headers?["x-opt-amqp-sections"] == nil, before.headers?["x-opt-amqp-body"] == nil else {
                return
            }
            var (first, second) = (before, after)
            (first.headers, second.headers) = (nil, nil)
            if first.expiration.flatMap({ UInt32($0) }) == nil { first.expiration = nil }
            promise(first.encoded() == second.encoded(), "the properties return unchanged")
            promise(before.headers?.count == after.headers?.count, "no header is added or lost")
            promise(returned.body.elementsEqual(view.body), "the body returns unchanged")
        }
    }

    private static func encode(_ value: AMQP10Value) -> Bytes { encoded { $0.writeAMQP10(value) } }

    private static func decode(_ bytes: Bytes) throws -> AMQP10Value {
        try bytes.withUnsafeBytes { buffer throws -> AMQP10Value in
            var reader = ByteReader(buffer)
            return try reader.readAMQP10Value()
        }
    }

    static func seeds() -> [[UInt8]] {
        let uuid = AMQP10Value.uuid(AMQP10Value.Bits128(high: 1, low: 2))
        let values: [AMQP10Value] = [
            .string("text"), .timestamp(-1), .ulong(.max), .decimal32(1), uuid, .array([.int(1), .int(2)]),
            .list([.described(descriptor: .symbol("d"), .map([AMQP10Value.Pair(.string("k"), .null)]))]),
        ]
        var properties = BasicProperties()
        properties.headers = ["t": .table(["d": .decimal(scale: 1, value: 5)]), "x-a": .array([1]), "t": "again"]
        (properties.replyTo, properties.clusterID, properties.expiration) = ("a b", "c", "07")
        let messages = values.map { value in
            let sections: [(MessageSection, AMQP10Value)] = [
                (.messageAnnotations, .map([AMQP10Value.Pair(.symbol("x-value"), value)])),
                (.header, .list([.boolean(true), .ubyte(1), .uint(9)])),
                (.properties, .list([value, .null, .null, .null, .string("/queues/a%20b")])),
                (.applicationProperties, .map([AMQP10Value.Pair(.string("k"), value)])),
                (.data, .binary(Bytes("body"))),
                (.footer, .map([AMQP10Value.Pair(.symbol("x-sum"), value)])),
            ]
            return encoded { writer in
                for (section, content) in sections {
                    writer.writeAMQP10Descriptor(section)
                    writer.writeAMQP10(content)
                }
            }.toArray()
        }
        return messages + [properties.encoded().toArray()]
    }
}
