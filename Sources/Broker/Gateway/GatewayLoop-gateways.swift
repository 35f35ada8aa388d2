import Logging
package import Primitives
import QueueHost
import Replication

/// Buffers the messages for one other gateway until the next flush.
final class GatewayOutbox {
    var writer = ByteWriter()
}

package struct GatewayMessaging {
    /// The messages to send at the next flush, by destination.
    fileprivate var outboxes: [GatewayID: GatewayOutbox] = [:]
    /// Pending checks of whether a direct reply-to requester exists, by request number.
    var requesterQueries: [UInt64: RequesterQuery] = [:]
    /// Pending requests to other nodes, by request number.
    var requests: [UInt64: PendingRPC] = [:]
    /// The counts of connections and channels that the other nodes were last sent.
    var usageReport = UsageReport()
    /// When each unreachable node was first reported down.
    package internal(set) var silentSince: [NodeID: Instant] = [:]
    /// Handles a request from another node. It may call `answer` later, on the event loop.
    package var onRequest: ((Bytes, _ answer: @escaping (Bytes) -> Void) -> Void)?
}

// Messages that gateways on different event loops and nodes exchange directly, bypassing the queues.
extension GatewayLoop {
    /// An outbox that reaches this many bytes is sent without waiting for the flush.
    private static let outboxLimit = 1 << 20

    /// Whether this is the main event loop, which monitors the node's resources.
    package var isMainLoop: Bool { gateway.loop == 0 }

    /// Sends a message by the next flush. The message can be lost if the peer link is reset.
    func post(_ message: GatewayMessage, to gateway: GatewayID) {
        let outbox: GatewayOutbox
        if let known = messaging.outboxes[gateway] {
            outbox = known
        } else {
            outbox = GatewayOutbox()
            messaging.outboxes[gateway] = outbox
        }
        if outbox.writer.isEmpty { outbox.writer.write(GatewayMessage.version) }
        message.encode(into: &outbox.writer)
        if outbox.writer.count >= GatewayLoop.outboxLimit {
            node.sendToGateway(gateway, outbox.writer.take())
        } else {
            askForFlush()
        }
    }

    func flushGateways() {
        guard messaging.outboxes.contains(where: { !$0.value.writer.isEmpty }) else { return }
        for (gateway, outbox) in messaging.outboxes.sorted(by: { $0.key < $1.key }) where !outbox.writer.isEmpty {
            node.sendToGateway(gateway, outbox.writer.take())
        }
    }

    func receiveGatewayPayload(_ payload: Bytes, from sender: NodeID) {
        do throws(DecodingFailure) {
            try payload.withUnsafeBytes { buffer throws(DecodingFailure) in
                var reader = ByteReader(buffer)
                switch GatewayPayload(rawValue: try reader.read()) {
                case .messages: while !reader.isAtEnd { receive(try GatewayMessage(decoding: &reader), from: sender) }
                case .fromMachine, .bridge: bridge?.handle(.gatewayMessage(payload, from: sender, loop: gateway.loop))
                case .toMachine:
                    let group = GroupID(try reader.readVarint())
                    try node.sendToMQTTStore(group, payload[reader.offset..<payload.count], from: sender)
                case .lease, nil: throw .invalid("gateway payload version")
                }
            }
        } catch {
            logger.error("cannot decode a message from another node: \(error)", metadata: ["node": "\(sender)"])
        }
    }

    private func receive(_ message: GatewayMessage, from sender: NodeID) {
        switch message {
        // A report can arrive after its peer link was reset. Nothing would ever clear it, so it is ignored.
        case .resources where !node.isLinked(sender), .usage where !node.isLinked(sender): break
        case .resources(let resources): receive(resources, of: sender)
        case .directReply(let message): receive(message, from: sender)
        case .usage(let counts): usage.learn(counts, of: sender)
        case .rpc(let rpc): receive(rpc, from: sender)
        case .trace(let trace, let group): node.trace(trace, in: group)
        }
    }

    /// Discards the unsent messages for a node whose peer link was reset.
    func gatewayLost(_ lost: NodeID) {
        guard lost != node.nodeID else { return }
        messaging.outboxes = messaging.outboxes.filter { $0.key.node != lost }
    }
}
