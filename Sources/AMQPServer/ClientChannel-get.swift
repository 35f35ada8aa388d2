import AMQP
import Gateway
import Messages
import Primitives

extension ClientChannel {
    func basicGet(_ get: BasicGet) throws(AMQPError) {
        let name = try expand(get.queue, method: BasicGet.id)
        ask(BasicGet.id) {
            $0.get(from: name, autoAck: get.noAck, $1)
        } reply: { [self] got in
            if let got { write(got, noAck: get.noAck) } else { send(.basicGetEmpty(BasicGetEmpty())) }
        }
    }

    private func write(_ got: GotMessage, noAck: Bool) {
        let source = makeSource(
            tag: "", queue: got.queue, noAck: noAck, isExclusive: false, prefetch: 0,
            timeout: acknowledgementTimeout(got.queue), state: .getting)
        source.session = got.session
        let tag = source.take(got.number)
        got.withEnvelope { envelope in
            gateway.noteDelivery(envelope, from: source.queue, tag: noAck ? nil : tag, redelivered: got.redelivered)
            let start = connection.output.count
            defer { connection.noteAnswer(from: start) }
            connection.output.writeGetOk(
                channel: number, deliveryTag: tag, redelivered: got.redelivered, exchange: envelope.exchange,
                routingKey: envelope.routingKey, messageCount: UInt32(clamping: got.remaining))
            got.properties.withUnsafeBytes {
                connection.output.writeContent(
                    channel: number, properties: $0, body: envelope.body, frameMax: connection.tuning.frameMax)
            }
        }
        connection.markDirty()
    }
}
