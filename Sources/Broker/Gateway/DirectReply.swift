import Messages
package import Primitives
import Topology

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

/// Delivers direct replies to their requesters, which may be on another event loop or node.
package final class DirectReplies {
    private struct Query {
        var node: NodeID
        var answer: (Bool) -> Void
    }

    private unowned let gateway: GatewayLoop
    private var queries: [UInt64: Query] = [:]

    init(_ gateway: GatewayLoop) { self.gateway = gateway }

    private var node: any BrokerNode { gateway.node }

    /// Sends a reply envelope to the requester's channel. It is dropped silently if the channel no longer exists.
    func deliver(_ message: Bytes, to address: ReplyAddress) {
        if address.gateway == gateway.id {
            gateway.channels[address.channel]?.receiveReply(message)
        } else {
            gateway.messaging.post(
                .directReply(.deliver(channel: address.channel, message: message)), to: address.gateway)
        }
    }

    /// Asks whether the channel with this reply address still consumes replies.
    package func findRequester(_ name: String, _ answer: @escaping (Bool) -> Void) {
        guard let address = ReplyAddress(name: name), isMember(address.node), node.isUp(address.node) else {
            return answer(false)
        }
        guard address.gateway != gateway.id else { return answer(hasRequester(address.channel, name)) }
        let request = gateway.nextSerial()
        queries[request] = Query(node: address.node, answer: answer)
        gateway.messaging.post(
            .directReply(.find(request: request, channel: address.channel, name: name)), to: address.gateway)
    }

    private func hasRequester(_ channel: UInt64, _ name: String) -> Bool {
        gateway.channels[channel]?.replyNames.contains(name) ?? false
    }

    /// Whether a node is a cluster member. Reply addresses come from clients, so they can name any node.
    func isMember(_ other: NodeID) -> Bool { other == node.nodeID || node.topology.nodes.contains { $0.id == other } }

    func receive(_ message: DirectReplyMessage, from sender: NodeID) {
        switch message {
        case .deliver(let channel, let message): gateway.channels[channel]?.receiveReply(message)
        case .find(let request, let channel, let name):
            gateway.messaging.post(
                .directReply(.found(request: request, hasRequester(channel, name))),
                to: GatewayID(of: request, on: sender))
        case .found(let request, let exists):
            guard queries[request]?.node == sender else { return }
            queries.removeValue(forKey: request)?.answer(exists)
        }
    }

    /// Answers the pending queries to a node with false, after the peer link to it was lost.
    func peerLinkReset(_ lostNode: NodeID) {
        for (request, query) in queries.sorted(by: { $0.key < $1.key }) where query.node == lostNode {
            queries[request] = nil
            query.answer(false)
        }
    }
}

extension GatewayChannel {
    /// Returns a new reply name. The channel accepts direct replies to it until it is removed from `replyNames`.
    @discardableResult package func openReplyAddress() -> String {
        let name = ReplyAddress(node: gateway.node.nodeID, channel: serial).name(secret: gateway.node.newSecret())
        replyNames.append(name)
        return name
    }

    /// Passes a reply to the adapter, if its routing key is one of the channel's names.
    fileprivate func receiveReply(_ message: Bytes) {
        message.withUnsafeBytes { buffer in
            guard let reply = try? MessageView(buffer),
                replyNames.contains(where: { reply.routingKey.elementsEqual($0.utf8) })
            else { return }
            adapter?.receiveReply(reply)
        }
    }
}
