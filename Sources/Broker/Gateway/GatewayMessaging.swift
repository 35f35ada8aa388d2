import Logging
import NodeTypes
package import Primitives

/// The messages that gateways on different event loops and nodes exchange directly, bypassing the queues.
package final class GatewayMessaging {
    private final class Outbox {
        var writer = ByteWriter()
    }

    /// An outbox that reaches this many bytes is sent without waiting for the flush.
    private static let outboxLimit = 1 << 20

    private unowned let gateway: GatewayLoop
    private var outboxes: [GatewayID: Outbox] = [:]
    package let requests: NodeRequests
    /// When each unreachable node was first reported down.
    package internal(set) var unreachableSince: [NodeID: Instant] = [:]

    init(_ gateway: GatewayLoop) {
        self.gateway = gateway
        requests = NodeRequests(gateway)
    }

    private var node: any BrokerNode { gateway.node }

    /// Sends a message by the next flush. The message can be lost if the peer link is reset.
    func post(_ message: GatewayMessage, to gatewayID: GatewayID) {
        let outbox: Outbox
        if let existing = outboxes[gatewayID] {
            outbox = existing
        } else {
            outbox = Outbox()
            outboxes[gatewayID] = outbox
        }
        if outbox.writer.isEmpty { outbox.writer.write(GatewayMessage.version) }
        message.encode(into: &outbox.writer)
        if outbox.writer.count >= GatewayMessaging.outboxLimit {
            node.sendToGateway(gatewayID, outbox.writer.take())
        } else {
            gateway.requestFlush()
        }
    }

    func flush() {
        guard outboxes.contains(where: { !$0.value.writer.isEmpty }) else { return }
        for (gatewayID, outbox) in outboxes.sorted(by: { $0.key < $1.key }) where !outbox.writer.isEmpty {
            node.sendToGateway(gatewayID, outbox.writer.take())
        }
    }

    func receive(_ payload: Bytes, from sender: NodeID) {
        do throws(DecodingFailure) {
            try payload.withUnsafeBytes { buffer throws(DecodingFailure) in
                var reader = ByteReader(buffer)
                switch GatewayPayload(rawValue: try reader.read()) {
                case .messages: while !reader.isAtEnd { handle(try GatewayMessage(decoding: &reader), from: sender) }
                case .fromMachine, .bridge:
                    gateway.bridge?.handle(.gatewayMessage(payload, from: sender, loop: gateway.id.loop))
                case .toMachine:
                    let group = GroupID(try reader.readVarint())
                    try node.sendToMQTTStore(group, payload[reader.offset..<payload.count], from: sender)
                case .lease, nil: throw .invalid("gateway payload version")
                }
            }
        } catch {
            gateway.logger.error("cannot decode a message from another node: \(error)", metadata: ["node": "\(sender)"])
        }
    }

    private func handle(_ message: GatewayMessage, from sender: NodeID) {
        switch message {
        // A report can arrive after its peer link was reset. Nothing would ever clear it, so it is ignored.
        case .resources where !node.isLinked(sender), .usage where !node.isLinked(sender): break
        case .resources(let resources): gateway.alarms.receive(resources, of: sender)
        case .directReply(let message): gateway.replies.receive(message, from: sender)
        case .usage(let counts): gateway.usage.setPeerUsage(counts, of: sender)
        case .rpc(let rpc): requests.receive(rpc, from: sender)
        case .consumerQuery(let number, let stream, let origin):
            gateway.streams.consumerSearch.receiveQuery(number, of: stream, from: origin)
        case .consumerAnswer(let number, let isFound):
            gateway.streams.consumerSearch.receiveAnswer(number, isFound: isFound, from: sender)
        case .trace(let trace, let group): node.trace(trace, in: group)
        case .keyCeiling(let count): node.forgetKeys(above: count, for: sender, logger: gateway.logger)
        }
    }

    func discardMessages(for lostNode: NodeID) {
        guard lostNode != node.nodeID else { return }
        outboxes = outboxes.filter { $0.key.node != lostNode }
    }
}
