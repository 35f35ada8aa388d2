import Logging
package import Primitives
import QueueHost
import QuorumQueue
import Replication

/// Messages to the broker of one other event loop, gathered until the flush.
final class GatewayOutbox {
    var writer = ByteWriter()
}

/// What is under way between this broker and others.
package struct GatewayMail {
    /// To leave with the next flush.
    fileprivate var outboxes: [GatewayID: GatewayOutbox] = [:]
    /// Who waits to hear whether a requester is there, by request.
    var requesterQueries: [UInt64: RequesterQuery] = [:]
    /// What other nodes were asked, by number.
    var questions: [UInt64: OpenQuestion] = [:]
    /// The counts of connections and channels that the other nodes were last sent.
    var usageReport = UsageReport()
    /// When each node that is unreachable was suspected.
    package internal(set) var silentSince: [NodeID: Instant] = [:]
    /// Answers what another node asks; the answer may be given later, on the event loop.
    package var onQuestion: ((Bytes, _ answer: @escaping (Bytes) -> Void) -> Void)?
}

// What the brokers of different event loops and nodes say to each other, past the queues.
extension BrokerLoop {
    /// Bytes of messages to one broker at which they leave without waiting for the flush.
    private static let outboxLimit = 1 << 20

    /// Whether this is the node's first event loop, which watches its resources.
    var isHome: Bool { gateway.shard == 0 }

    /// Sends a message with the next flush; lost with the link.
    func post(_ message: GatewayMessage, to gateway: GatewayID) {
        let outbox: GatewayOutbox
        if let known = mail.outboxes[gateway] {
            outbox = known
        } else {
            outbox = GatewayOutbox()
            mail.outboxes[gateway] = outbox
        }
        if outbox.writer.isEmpty { outbox.writer.write(GatewayMessage.version) }
        message.encode(into: &outbox.writer)
        if outbox.writer.count >= BrokerLoop.outboxLimit {
            node.sendToGateway(gateway, outbox.writer.take())
        } else {
            askForFlush()
        }
    }

    func flushGateways() {
        guard mail.outboxes.contains(where: { !$0.value.writer.isEmpty }) else { return }
        for (gateway, outbox) in mail.outboxes.sorted(by: { $0.key < $1.key }) where !outbox.writer.isEmpty {
            node.sendToGateway(gateway, outbox.writer.take())
        }
    }

    func takeGateway(_ payload: Bytes, from sender: NodeID) {
        do throws(DecodingFailure) {
            try payload.withUnsafeBytes { buffer throws(DecodingFailure) in
                var reader = ByteReader(buffer)
                switch GatewayPayload(rawValue: try reader.read()) {
                case .messages: while !reader.isAtEnd { take(try GatewayMessage(decoding: &reader), from: sender) }
                case .fromMachine, .bridge: bridge?.take(.gatewayMessage(payload, from: sender, loop: gateway.shard))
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

    private func take(_ message: GatewayMessage, from sender: NodeID) {
        switch message {
        // What a link brought last may be told behind its loss, and then nothing would take it back.
        case .resources where !node.isLinked(sender), .usage where !node.isLinked(sender): break
        case .resources(let resources): take(resources, of: sender)
        case .directReply(let message): take(message, from: sender)
        case .usage(let counts): usage.learn(counts, of: sender)
        case .question(let question): take(question, from: sender)
        case .trace(let trace, let group): node.trace(trace, in: group)
        }
    }

    /// The link to another node was lost with what was on its way.
    func gatewayLost(_ lost: NodeID) {
        guard lost != node.nodeID else { return }
        mail.outboxes = mail.outboxes.filter { $0.key.node != lost }
    }
}
