import Logging
import NodeTypes
import Primitives

// Passes on what the gateways of other event loops and nodes have sent.
extension GatewayLoop {
    func receive(_ payload: Bytes, from sender: NodeID) {
        do throws(DecodingFailure) {
            try payload.withUnsafeBytes { buffer throws(DecodingFailure) in
                var reader = ByteReader(buffer)
                switch GatewayPayload(rawValue: try reader.read()) {
                case .messages: while !reader.isAtEnd { handle(try GatewayMessage(decoding: &reader), from: sender) }
                case .fromMachine, .bridge:
                    bridge?.handle(.gatewayMessage(payload, from: sender, loop: id.loop))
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

    private func handle(_ message: GatewayMessage, from sender: NodeID) {
        switch message {
        // A report can arrive after its peer link was reset. Nothing would ever clear it, so it is ignored.
        case .resources where !node.isLinked(sender), .usage where !node.isLinked(sender): break
        case .resources(let resources): alarms.receive(resources, of: sender)
        case .directReply(let message): replies.receive(message, from: sender)
        case .usage(let counts): usage.setPeerUsage(counts, of: sender)
        case .rpc(let rpc): messaging.requests.receive(rpc, from: sender)
        case .consumerQuery(let number, let stream, let origin):
            streams.consumerSearch.receiveQuery(number, of: stream, from: origin, isFound: hasConsumer(of: stream))
        case .consumerAnswer(let number, let isFound):
            streams.consumerSearch.receiveAnswer(number, isFound: isFound, from: sender)
        case .trace(let trace, let group): node.trace(trace, in: group)
        case .keyCeiling(let count): node.forgetKeys(above: count, for: sender, logger: logger)
        }
    }

    private func hasConsumer(of stream: GroupID) -> Bool {
        channels.values.contains { channel in
            channel.subscriptions.consumers.contains { $0.feed?.stream == stream }
                || channel.streams?.consumes(stream) == true
        }
    }
}
