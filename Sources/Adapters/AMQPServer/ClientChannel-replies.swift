import AMQP
import Gateway
import Logging
import Messages
import Primitives
import QuorumQueue
import Topology

/// Direct reply-to: see `ReplyAddress`.
extension ClientChannel {
    /// The most bytes of replies that may wait for a client that does not read. Further replies are dropped.
    private static let maxReplyBacklogBytes = 64 << 20

    func consumeReplies(_ consume: BasicConsume) throws(AMQPError) {
        func refuse(_ text: String) -> AMQPError { AMQPError(.preconditionFailed, text, method: BasicConsume.id) }
        guard subscriptions[consume.consumerTag] == nil else {
            throw AMQPError(
                .notAllowed, "attempt to reuse consumer tag '\(consume.consumerTag)'", method: BasicConsume.id)
        }
        guard consume.noAck else { throw refuse("reply consumer cannot acknowledge") }
        guard replyTag == nil else { throw refuse("reply consumer already set") }
        let tag = consume.consumerTag.isEmpty ? gateway.uniqueName("amq.ctag-") : consume.consumerTag
        replyTag = Bytes(tag)
        gatewayChannel.openReplyAddress()
        if !consume.noWait { send(.basicConsumeOk(BasicConsumeOk(consumerTag: tag))) }
    }

    func receiveReply(_ reply: MessageView) { reply.withAMQP091(writeReply) }

    private func writeReply(_ reply: MessageView) {
        guard let replyTag, output.waitingBytes < ClientChannel.maxReplyBacklogBytes else { return }
        guard let properties = reply.properties(DeliveryRecord(), maxSize: gatewayChannel.connection.propertiesLimit)
        else {
            return logLostReply(reply)
        }
        gatewayChannel.unattributedTraffic[.classic].toAutoAckConsumers &+= 1
        let deliveryTag = subscriptions.skipTag()
        replyTag.withUnsafeBytes { consumerTag in
            properties.withUnsafeBytes { properties in
                output.bytes.write(
                    DeliveryFrames(
                        channel: number, consumerTag: consumerTag, deliveryTag: deliveryTag, redelivered: false,
                        exchange: reply.exchange, routingKey: reply.routingKey, properties: properties,
                        body: reply.body, frameMax: connection.tuning.frameMax))
            }
        }
        output.didWrite()
    }

    /// A direct reply has no queue, so it cannot be kept for another consumer.
    private func logLostReply(_ reply: MessageView) {
        gateway.logger.warning(
            "dropped a direct reply: its headers exceed the requester's frame_max",
            metadata: [
                "connection": "\(connection.endpoints.name)", "properties": "\(reply.properties.count) bytes",
                "frame_max": "\(connection.tuning.frameMax)",
            ])
    }

    /// Handles `queue.declare` of the pseudo-queue or of a requester's name by reporting whether it exists.
    func declareReplies(_ declare: QueueDeclare) {
        let name = declare.queue
        let token = begin(QueueDeclare.id)
        let answer = { [self] (exists: Bool) in
            finish(token) { () throws(AMQPError) in
                guard exists else { throw AMQPError(.missing(.queue(name, vhost: vhost)), method: QueueDeclare.id) }
                self.lastDeclaredQueue = name
                guard !declare.noWait else { return }
                self.send(.queueDeclareOk(QueueDeclareOk(queue: name, messageCount: 0, consumerCount: 1)))
            }
        }
        if name == ReplyAddress.queue { answer(true) } else { gateway.replies.findRequester(name, answer) }
    }
}
