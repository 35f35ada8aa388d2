// A virtual host's *delay queue* keeps messages of its delayed-message exchanges until they are due, for the queues
// that are bound by then. It is created when it is first needed. No exchange routes to it, and no policy applies.
extension QueueRecord {
    /// Clients cannot declare a queue of this name.
    package static let delayQueueName = "amq.delayed-messages"

    package var isDelayQueue: Bool { declaration.isDelayQueue }

    var isRoutable: Bool { !isMQTTStore && !isDelayQueue }
}

extension QueueDeclaration {
    /// Each message expires when its delay ends, and is then forwarded like a dead letter.
    package init(delayQueueOf vhost: String, placement: QueuePlacement) {
        self.init(
            vhost: vhost, name: QueueRecord.delayQueueName, durable: true, autoDelete: false,
            arguments: [
                "x-dead-letter-exchange": .string(""), "x-message-ttl": .int(0),
                "x-queue-type": .string(QueueType.quorum.rawValue),
            ], placement: placement)
    }

    var isDelayQueue: Bool { name.hasSameBytes(as: QueueRecord.delayQueueName) }
}
