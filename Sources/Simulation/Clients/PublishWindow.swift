import AMQP

/// What a channel in confirm mode has published and has no answer for.
struct PublishWindow {
    private var lastTag: UInt64 = 0
    /// In order.
    private var outstanding: [(tag: UInt64, message: UInt64)] = []

    var count: Int { outstanding.count }
    var isEmpty: Bool { outstanding.isEmpty }

    mutating func add(_ message: UInt64) {
        lastTag += 1
        outstanding.append((lastTag, message))
    }

    /// What a `basic.ack` or `basic.nack` answers; nil for another method.
    mutating func answer(_ method: Method) -> (messages: [UInt64], isStored: Bool)? {
        switch method {
        case .basicAck(let ack): (take(ack.deliveryTag, isMultiple: ack.multiple), true)
        case .basicNack(let nack): (take(nack.deliveryTag, isMultiple: nack.multiple), false)
        default: nil
        }
    }

    private mutating func take(_ tag: UInt64, isMultiple: Bool) -> [UInt64] {
        func isMeant(_ publish: (tag: UInt64, message: UInt64)) -> Bool {
            publish.tag == tag || isMultiple && publish.tag < tag
        }
        let taken = outstanding.filter(isMeant)
        outstanding.removeAll(where: isMeant)
        return taken.map(\.message)
    }
}
