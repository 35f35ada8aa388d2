/// Monitoring details about a queue's messages and consumers, other than their counts.
public struct QueueContents: Sendable {
    /// Bytes of the bodies of ready messages.
    public var readyBytes: Int
    /// Bytes of the bodies of messages that consumers hold.
    public var unacknowledgedBytes = 0
    /// The oldest message among those at the front of the queue and each consumer's first unacknowledged delivery.
    public var head: MessageID?
    /// The single active consumer, or the consumer that the next message will activate.
    public var active: (id: ConsumerID, tag: String)?
    /// The tag of the consumer that has exclusive use.
    public var exclusiveTag: String?
    /// The dead letters that cannot be forwarded to their target queues at present.
    public var blockedLetters = BlockedDeadLetters()
}

extension QueueMachine {
    /// Collects the monitoring details, in time proportional to the consumers and their unsettled deliveries.
    public var contents: QueueContents {
        var contents = QueueContents(readyBytes: backlog.ready.bytes)
        var heads = [backlog.ready.returned.first?.run.first]
        backlog.ready.forEachLevel { heads.append($1.first) }
        if backlog.ready.hasGroups, let next = backlog.ready.groups.order.first {
            heads.append(backlog.ready.groups.next(of: next.member).run.first)
        }
        for consumer in consumers where !consumer.options.takesDeadLetters {
            heads.append(consumer.unsettled.firstPosition)
            consumer.unsettled.forEach { contents.unacknowledgedBytes += $0.messages.bytes }
        }
        contents.head = heads.compactMap(\.self).min().map { MessageID(index: $0.index, ordinal: UInt16($0.ordinal)) }
        contents.active = nextActiveSlot.map { (consumers[$0].id, consumers[$0].options.tag) }
        contents.exclusiveTag = exclusiveSlot.map { consumers[$0].options.tag }
        contents.blockedLetters = backlog.deadLetters.blocked
        return contents
    }
}
