public import Primitives

/// An action that results from applying an entry. Every replica computes the same effects, but only the leader performs
/// them. A new leader uses the machine's state to recover those that its predecessor did not perform.
public enum QueueEffect: Hashable, Sendable {
    /// The session's commands up to the sequence number `through` have been applied. Emitted at most once per session
    /// and log entry, after the commands' results and before the entry's final deliveries, also for duplicate commands.
    case applied(SessionID, through: UInt64)
    /// The result of a command that reports more than plain success.
    case outcome(SessionID, sequence: UInt64, Outcome)
    /// The queue refused a session's commands in this log entry, because the session is closed or cannot be opened.
    case refused(SessionID, SessionRefusal)
    /// A command skipped the sequence number `expected`. It was ignored, as were the commands after it.
    case outOfSequence(SessionID, expected: UInt64)
    /// Messages are delivered to a consumer. This usually happens at the end of a log entry, but also right after the
    /// result of a `get` or `peek`, for a `reread`, and before a command that depends on earlier deliveries.
    case deliver(Delivery)
    /// The queue closed the session because its node restarted or was unreachable for too long.
    case sessionClosed(SessionID)
    /// The queue detached the consumer. Either a new consumer replaced it, after a node failure or a reconnect of a
    /// shovel or federation link, or an operator is purging or requeueing dead letters that it could not forward.
    case consumerGone(ConsumerID)
    /// An operator has taken the dead letters with these delivery numbers from the session that forwards them.
    case recalled(SessionID, ClosedRange<UInt64>)
    /// The consumer's node was unreachable, so its unsettled deliveries up to this number were requeued for others.
    case reclaimed(ConsumerID, through: UInt64)
    /// An AMQP 1.0 consumer has become, or has ceased to be, the single active consumer.
    case activity(ConsumerID, isActive: Bool)
    /// The queue was about to be deleted as unused, but remains because it has consumers.
    case stays
}

/// Consecutive messages of one entry that are delivered to one consumer under consecutive delivery numbers.
public struct Delivery: Hashable, Sendable {
    public var consumer: ConsumerID
    /// The first message's delivery number. Each consumer's numbers start at 1.
    public var firstNumber: UInt64
    /// The index of the log entry that holds the message bodies.
    public var index: LogIndex
    /// The number of the first message within its log entry, from 0.
    public var firstOrdinal: UInt16
    /// The number of messages delivered, from 1 to 4,096.
    public var count: UInt16
    /// The delivery counts and the redelivered flag, which all of these messages share.
    public var deliveryRecord: DeliveryRecord
    /// Whether the consumer is a shovel or federation link, which is also told the messages' log positions.
    public var isForShovelOrFederation: Bool
    /// For numbered dead letters, the offset from log position to dead letter number; otherwise 0.
    public var deadLetterOffset: UInt64

    public init(
        consumer: ConsumerID, firstNumber: UInt64, index: LogIndex, firstOrdinal: UInt16, count: UInt16,
        deliveryRecord: DeliveryRecord, isForShovelOrFederation: Bool = false, deadLetterOffset: UInt64 = 0
    ) {
        self.consumer = consumer
        self.firstNumber = firstNumber
        self.index = index
        self.firstOrdinal = firstOrdinal
        self.count = count
        self.deliveryRecord = deliveryRecord
        self.isForShovelOrFederation = isForShovelOrFederation
        self.deadLetterOffset = deadLetterOffset
    }

    @inlinable public var lastNumber: UInt64 { firstNumber &+ UInt64(count) &- 1 }
    /// The numbers of the delivered messages within their log entry, from 0.
    @inlinable public var ordinals: Range<Int> { Int(firstOrdinal)..<Int(firstOrdinal) + Int(count) }
}

extension [QueueEffect] {
    /// Appends a delivery, merged with the previous one if contiguous. Message groups deliver one message at a time,
    /// and merging lets the leader send them as one range.
    @inline(never)
    mutating func append(merging next: Delivery) {
        guard case .deliver(var mergedDelivery)? = last, mergedDelivery.index == next.index,
            mergedDelivery.firstOrdinal + mergedDelivery.count == next.firstOrdinal,
            mergedDelivery.consumer == next.consumer,
            next.consumer.number != 0, mergedDelivery.firstNumber + UInt64(mergedDelivery.count) == next.firstNumber,
            mergedDelivery.deliveryRecord == next.deliveryRecord,
            mergedDelivery.deadLetterOffset == next.deadLetterOffset
        else { return append(.deliver(next)) }
        mergedDelivery.count += next.count
        self[count - 1] = .deliver(mergedDelivery)
    }
}
