import AMQP

/// Puts a channel into confirm mode, and tells which of its messages the broker has accepted.
final class ConfirmedPublishes {
    private(set) weak var channel: SimulatedChannel?
    private var unanswered: [UInt64: UInt64] = [:]
    private var lastTag: UInt64 = 0

    init(on channel: SimulatedChannel, onConfirmed: @escaping (UInt64) -> Void) {
        self.channel = channel
        channel.sendRequest(.confirmSelect(ConfirmSelect()))
        channel.onMethod = { [self] incoming in
            switch incoming.method {
            case .basicAck(let ack): removeAnswered(ack.deliveryTag, multiple: ack.multiple).forEach(onConfirmed)
            case .basicNack(let nack): _ = removeAnswered(nack.deliveryTag, multiple: nack.multiple)
            default: break
            }
        }
    }

    func recordPublish(_ number: UInt64) {
        lastTag += 1
        unanswered[lastTag] = number
    }

    private func removeAnswered(_ tag: UInt64, multiple: Bool) -> [UInt64] {
        let tags = multiple ? unanswered.keys.filter { $0 <= tag }.sorted() : [tag]
        return tags.compactMap { unanswered.removeValue(forKey: $0) }
    }
}
