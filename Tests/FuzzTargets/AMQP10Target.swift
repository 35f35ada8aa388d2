import AMQP
import AMQP10
import Messages
import Primitives

extension FuzzTarget {
    /// A message as a stream protocol client publishes it, which a consumer of another protocol has to convert.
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
        return values.map { value in
            let sections: [(MessageSection, AMQP10Value)] = [
                (.messageAnnotations, .map([AMQP10Value.Pair(.symbol("x-value"), value)])),
                (.header, .list([.boolean(true), .ubyte(1), .uint(9)])),
                (.properties, .list([value, .null, .null, .null, .string("/queues/a%20b")])),
                (.applicationProperties, .map([AMQP10Value.Pair(.string("k"), value)])),
                (.data, .binary(Bytes("body"))),
            ]
            return encoded { writer in
                for (section, content) in sections {
                    writer.writeAMQP10Descriptor(section)
                    writer.writeAMQP10(content)
                }
            }.toArray()
        }
    }
}
