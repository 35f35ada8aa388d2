import AMQP
import Gateway

// The channel of a shovel or a federation link.
extension ClientChannel {
    func perform(_ frame: LinkFrame) throws(AMQPError) {
        switch frame {
        case .round(let round):
            try mappingRefusal(for: frame.id) { () throws(Refusal) in try publisher.message.begin(round) }
        case .mark(let fingerprint, let mayRepeat): linkMark = (fingerprint, mayRepeat)
        case .origin(let exchange, let key):
            try mappingRefusal(for: frame.id) { () throws(Refusal) in
                try publisher.message.setOrigin(exchange: exchange, key: key)
            }
        case .start: throw AMQPError(.commandInvalid, "unexpected method on a channel", method: frame.id)
        }
    }
}
