import Messages
import Primitives

// Converts a batch of messages between the protocols of a shovel's ends, as a queue does for its consumers.
extension [LinkMessage] {
    /// The estimated bytes that a conversion adds to a message.
    private static let overhead = 128

    /// The exchange and the routing key come from the annotations that Warren and RabbitMQ add, or else are empty.
    mutating func convertToAMQP091() {
        var batch = MessageBatch()
        batch.reserve(reduce(0) { $0 + $1.size + Self.overhead })
        for message in self {
            batch.append { writer in
                message.body.withUnsafeBytes {
                    MessageConversion.appendEnvelope(ofAMQP10: $0, stream: Bytes(), to: &writer)
                }
            }
        }
        for (index, envelope) in batch.take().enumerated() {
            envelope.withUnsafeBytes { buffer in
                guard let view = try? MessageView(buffer) else { preconditionFailure("a conversion is no envelope") }
                func slice(_ part: UnsafeRawBufferPointer) -> Bytes {
                    guard let start = part.baseAddress, let base = buffer.baseAddress else { return Bytes() }
                    return envelope[(start - base)..<(start - base + part.count)]
                }
                (self[index].exchange, self[index].routingKey) = (slice(view.exchange), slice(view.routingKey))
                self[index].properties = slice(view.properties)
                self[index].body = slice(view.body)
                self[index].format = .amqp091
            }
        }
    }

    mutating func convertToAMQP10() {
        var batch = MessageBatch()
        var head = EnvelopeHead()
        var envelope = ByteWriter()
        batch.reserve(reduce(0) { $0 + $1.size + Self.overhead })
        for message in self {
            message.exchange.withUnsafeBytes { exchange in
                message.routingKey.withUnsafeBytes { head.begin(exchange: exchange, routingKey: $0) }
            }
            message.properties.withUnsafeBytes { head.finish(properties: $0) }
            envelope.removeAll()
            head.withUnsafeBytes { envelope.write($0) }
            envelope.write(message.body)
            envelope.withUnsafeBytes { buffer in
                guard let view = try? MessageView(buffer) else { preconditionFailure("a written head is no envelope") }
                batch.append { MessageConversion.appendAMQP10(of: view, to: &$0) }
            }
        }
        for (index, payload) in batch.take().enumerated() {
            self[index].exchange = Bytes()
            self[index].routingKey = Bytes()
            self[index].properties = Bytes()
            self[index].format = .amqp10
            self[index].body = payload
        }
    }
}
