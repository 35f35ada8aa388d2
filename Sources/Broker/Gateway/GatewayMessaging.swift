import Logging
import NodeTypes
package import Primitives

/// The messages that gateways on different event loops and nodes exchange directly, bypassing the queues.
package final class GatewayMessaging {
    /// Buffers the messages for one other gateway until the next flush.
    private final class Outbox {
        var writer = ByteWriter()
    }

    /// An outbox that reaches this many bytes is sent without waiting for the flush.
    private static let outboxLimit = 1 << 20

    private unowned let broker: GatewayLoop
    /// The messages to send at the next flush, by destination.
    private var outboxes: [GatewayID: Outbox] = [:]
    package let requests: NodeRequests
    /// Pending checks of whether a direct reply-to requester exists, by request number.
    var requesterQueries: [UInt64: RequesterQuery] = [:]
    /// The counts of connections and channels that the other nodes were last sent.
    var usageReport = UsageReport()
    /// When each unreachable node was first reported down.
    package internal(set) var silentSince: [NodeID: Instant] = [:]

    init(_ broker: GatewayLoop) {
        self.broker = broker
        requests = NodeRequests(broker)
    }

    private var node: any BrokerNode { broker.node }

    /// Sends a message by the next flush. The message can be lost if the peer link is reset.
    func post(_ message: GatewayMessage, to gateway: GatewayID) {
        let outbox: Outbox
        if let known = outboxes[gateway] {
            outbox = known
        } else {
            outbox = Outbox()
            outboxes[gateway] = outbox
        }
        if outbox.writer.isEmpty { outbox.writer.write(GatewayMessage.version) }
        message.encode(into: &outbox.writer)
        if outbox.writer.count >= GatewayMessaging.outboxLimit {
            node.sendToGateway(gateway, outbox.writer.take())
        } else {
            broker.askForFlush()
        }
    }

    func flush() {
        guard outboxes.contains(where: { !$0.value.writer.isEmpty }) else { return }
        for (gateway, outbox) in outboxes.sorted(by: { $0.key < $1.key }) where !outbox.writer.isEmpty {
            node.sendToGateway(gateway, outbox.writer.take())
        }
    }

    func receive(_ payload: Bytes, from sender: NodeID) {
        do throws(DecodingFailure) {
            try payload.withUnsafeBytes { buffer throws(DecodingFailure) in
                var reader = ByteReader(buffer)
                switch GatewayPayload(rawValue: try reader.read()) {
                case .messages: while !reader.isAtEnd { handle(try GatewayMessage(decoding: &reader), from: sender) }
                case .fromMachine, .bridge:
                    broker.bridge?.handle(.gatewayMessage(payload, from: sender, loop: broker.gateway.loop))
                case .toMachine:
                    let group = GroupID(try reader.readVarint())
                    try node.sendToMQTTStore(group, payload[reader.offset..<payload.count], from: sender)
                case .lease, nil: throw .invalid("gateway payload version")
                }
            }
        } catch {
            broker.logger.error("cannot decode a message from another node: \(error)", metadata: ["node": "\(sender)"])
        }
    }

    private func handle(_ message: GatewayMessage, from sender: NodeID) {
        switch message {
        // A report can arrive after its peer link was reset. Nothing would ever clear it, so it is ignored.
        case .resources where !node.isLinked(sender), .usage where !node.isLinked(sender): break
        case .resources(let resources): broker.alarms.receive(resources, of: sender)
        case .directReply(let message): broker.receive(message, from: sender)
        case .usage(let counts): broker.usage.learn(counts, of: sender)
        case .rpc(let rpc): requests.receive(rpc, from: sender)
        case .trace(let trace, let group): node.trace(trace, in: group)
        case .keyCeiling(let count): node.forgetKeys(above: count, for: sender, logger: broker.logger)
        }
    }

    /// Discards the unsent messages for a node whose peer link was reset.
    func discardMessages(for lost: NodeID) {
        guard lost != node.nodeID else { return }
        outboxes = outboxes.filter { $0.key.node != lost }
    }
}
