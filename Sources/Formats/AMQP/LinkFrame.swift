package import Primitives

/// The methods that Warren adds to AMQP 0-9-1 for its shovels and federation links. They leave the messages unchanged.
///
/// A link announces `capability`. A server that understands the methods answers with that word in `connection.open-ok`.
package enum LinkFrame: Hashable, Sendable {
    /// Sent by a link: the following publishes belong to this `LinkRound`.
    case round(LinkRound)
    /// Precedes a publish, where it carries the message's fingerprint, or a delivery, where it carries its identity.
    case mark(UInt64, mayRepeat: Bool)
    /// From the link: the next message is stored with this exchange and routing key, of at most 255 bytes each.
    case origin(exchange: Bytes, key: Bytes)
    /// Sent before `basic.consume-ok` to a link that has sent `streamArgument`: its consumer's start position.
    case start(StreamStart)

    package static let capability = "warren.links"
    /// The argument of `basic.consume` with which a link identifies itself.
    package static let consumerArgument = "x-warren-link"
    /// The argument of `basic.consume` for `SubscriptionOptions.knownStream`.
    package static let streamArgument = "x-warren-stream"
    /// No version of AMQP has a class of this number.
    package static let classID: UInt16 = 0x5741

    private var methodID: UInt16 {
        switch self {
        case .round: 10
        case .mark: 20
        case .origin: 21
        case .start: 22
        }
    }

    package var id: MethodID { MethodID(classID: LinkFrame.classID, methodID: methodID) }

    package init(payload: UnsafeRawBufferPointer) throws(AMQPError) {
        var reader = ByteReader(payload)
        do throws(DecodingFailure) {
            try reader.skip(2)
            switch try reader.readBigEndian(UInt16.self) {
            case 10: self = .round(try LinkRound(decoding: &reader))
            case 20: self = .mark(try reader.read(), mayRepeat: try reader.read(UInt8.self) != 0)
            case 22: self = .start(StreamStart(stream: try reader.read(), offset: try reader.read()))
            case 21:
                self = .origin(
                    exchange: Bytes(copying: try reader.readShortBytes()),
                    key: Bytes(copying: try reader.readShortBytes()))
            default: throw .invalid("method")
            }
        } catch {
            throw .commandInvalid("malformed method of a link")
        }
    }

    package func encode(channel: UInt16, into writer: inout ByteWriter) {
        writer.write(FrameType.method.rawValue)
        writer.writeBigEndian(channel)
        let start = writer.count + 4
        writer.write(UInt32(0))
        writer.writeBigEndian(id.rawValue)
        switch self {
        case .round(let round): round.encode(into: &writer)
        case .mark(let value, let mayRepeat):
            writer.write(value)
            writer.write((mayRepeat ? 1 : 0) as UInt8)
        case .start(let start): for word in [start.stream, start.offset] { writer.write(word) }
        case .origin(let exchange, let key):
            for name in [exchange, key] {
                writer.write(UInt8(truncatingIfNeeded: name.count))
                writer.write(name)
            }
        }
        writer.overwrite(at: start - 4, with: UInt32(writer.count - start).bigEndian)
        writer.write(FrameFormat.endOctet)
    }
}

/// The start position that a shovel receives when it subscribes, so that it can resume there later.
package struct StreamStart: Hashable, Sendable {
    /// Distinguishes the stream from an earlier or later one of the same name; 0 for a queue.
    package var stream: UInt64
    /// The first offset that the consumer can get.
    package var offset: UInt64

    package init(stream: UInt64, offset: UInt64) {
        self.stream = stream
        self.offset = offset
    }
}
