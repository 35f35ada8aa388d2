package import Primitives

/// The address of a channel, on any node, that consumes from `amq.rabbitmq.reply-to` (RabbitMQ's direct reply-to). No
/// queue is involved, and a reply is delivered at most once.
///
/// The `reply-to` property of a request encodes the node, the channel's serial number and a secret. Only a client that
/// knows the secret can send replies to the channel.
package struct ReplyAddress: Hashable, Sendable {
    /// The pseudo-queue that requesters consume from and name in `reply-to`.
    package static let queue = "amq.rabbitmq.reply-to"
    private static let prefix = "amq.rabbitmq.reply-to."

    package let node: NodeID
    package let channel: UInt64

    package init(node: NodeID, channel: UInt64) {
        self.node = node
        self.channel = channel
    }

    var gateway: GatewayID { GatewayID(of: channel, on: node) }

    package func name(secret: String) -> String {
        ReplyAddress.prefix + "\(node.rawValue)." + String(channel, radix: 16) + "." + secret
    }

    /// Parses a `reply-to` name. Returns nil if it is not a direct reply address.
    package init?(name: UnsafeRawBufferPointer) {
        guard name.count > ReplyAddress.prefix.utf8.count, name.starts(with: ReplyAddress.prefix.utf8) else {
            return nil
        }
        let parts = String(decoding: name.dropFirst(ReplyAddress.prefix.utf8.count), as: UTF8.self)
            .split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 3, let node = UInt16(parts[0]), let channel = UInt64(parts[1], radix: 16) else {
            return nil
        }
        self.init(node: NodeID(node), channel: channel)
    }

    package init?(name: String) {
        guard let address = Bytes(name).withUnsafeBytes({ ReplyAddress(name: $0) }) else { return nil }
        self = address
    }
}

/// A direct reply-to message between gateways. Its layout within a ``GatewayMessage`` is a kind byte and the fields.
/// Numbers are varints, and byte strings have a varint length prefix.
package enum DirectReplyMessage: Sendable {
    /// An envelope whose routing key is the requester's name.
    case deliver(channel: UInt64, message: Bytes)
    /// Asks whether the requester still exists.
    case find(request: UInt64, channel: UInt64, name: String)
    case found(request: UInt64, Bool)

    func encode(into writer: inout ByteWriter) {
        switch self {
        case .deliver(let channel, let message):
            writer.write(UInt8(1))
            writer.writeVarint(channel)
            writer.writeLengthPrefixed(message)
        case .find(let request, let channel, let name):
            writer.write(UInt8(2))
            writer.writeVarint(request)
            writer.writeVarint(channel)
            writer.writeLengthPrefixed(name)
        case .found(let request, let exists):
            writer.write(UInt8(exists ? 4 : 3))
            writer.writeVarint(request)
        }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        switch try reader.read(UInt8.self) {
        case 1:
            self = .deliver(
                channel: try reader.readVarint(),
                message: Bytes(copying: try reader.readLengthPrefixed(limit: GatewayMessage.messageLimit)))
        case 2:
            self = .find(
                request: try reader.readVarint(), channel: try reader.readVarint(),
                name: String(decoding: try reader.readLengthPrefixed(limit: 255), as: UTF8.self))
        case 3: self = .found(request: try reader.readVarint(), false)
        case 4: self = .found(request: try reader.readVarint(), true)
        default: throw .invalid("direct reply kind")
        }
    }
}
