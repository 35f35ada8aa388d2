import AMQP
import Gateway
import Messages
import Primitives
import Topology

extension ClientChannel {
    func basicGet(_ get: BasicGet) throws(AMQPError) {
        let name = try resolveQueueName(get.queue, method: BasicGet.id)
        runOperation(BasicGet.id) {
            $0.get(from: name, autoAck: get.noAck, $1)
        } reply: { [self] fetched in
            if let fetched { write(fetched, noAck: get.noAck) } else { send(.basicGetEmpty(BasicGetEmpty())) }
        }
    }

    private func write(_ fetched: FetchedMessage, noAck: Bool) {
        let tag = subscriptions.track(fetched, isAutoAck: noAck)
        fetched.withEnvelope { envelope in
            gatewayChannel.noteDelivery(
                envelope, from: fetched.queue.name, tag: noAck ? nil : tag, redelivered: fetched.redelivered)
            let start = output.bytes.count
            defer { output.noteReply(from: start) }
            output.bytes.writeGetOk(
                channel: number, deliveryTag: tag, redelivered: fetched.redelivered, exchange: envelope.exchange,
                routingKey: envelope.routingKey, messageCount: UInt32(clamping: fetched.remaining))
            fetched.properties.withUnsafeBytes {
                output.bytes.writeContent(
                    channel: number, properties: $0, body: envelope.body, frameMax: connection.tuning.frameMax)
            }
        }
        connection.markDirty()
    }
}
