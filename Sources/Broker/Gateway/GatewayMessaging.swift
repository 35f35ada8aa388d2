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

    private unowned let gateway: GatewayContext
    private var outboxes: [GatewayID: Outbox] = [:]
    package let requests: NodeRequests
    /// When each unreachable node was first reported down.
    package internal(set) var unreachableSince: [NodeID: Instant] = [:]

    init(_ gateway: GatewayContext) {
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

    func discardMessages(for lostNode: NodeID) {
        guard lostNode != node.nodeID else { return }
        outboxes = outboxes.filter { $0.key.node != lostNode }
    }
}
