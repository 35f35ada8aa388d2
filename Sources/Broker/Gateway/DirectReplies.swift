import Messages
import Primitives
import Topology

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
