import AMQP
import Gateway
import Messages
import Primitives
import Topology

extension ClientChannel {
    func basicGet(_ get: BasicGet) throws(AMQPError) {
        let name = try expand(get.queue, method: BasicGet.id)
        ask(BasicGet.id) {
            $0.get(from: name, autoAck: get.noAck, $1)
        } reply: { [self] got in
            if let got { write(got, noAck: get.noAck) } else { send(.basicGetEmpty(BasicGetEmpty())) }
        }
    }

    private func write(_ got: FetchedMessage, noAck: Bool) {
        let tag = subscriptions.track(got, isAutoAck: noAck)
        got.withEnvelope { envelope in
            gatewayChannel.noteDelivery(
                envelope, from: got.queue.name, tag: noAck ? nil : tag, redelivered: got.redelivered)
            let start = output.bytes.count
            defer { output.noteReply(from: start) }
            output.bytes.writeGetOk(
                channel: number, deliveryTag: tag, redelivered: got.redelivered, exchange: envelope.exchange,
                routingKey: envelope.routingKey, messageCount: UInt32(clamping: got.remaining))
            got.properties.withUnsafeBytes {
                output.bytes.writeContent(
                    channel: number, properties: $0, body: envelope.body, frameMax: connection.tuning.frameMax)
            }
        }
        connection.markDirty()
    }
}
