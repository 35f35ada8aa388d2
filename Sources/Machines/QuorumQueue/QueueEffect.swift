public import Primitives

/// An action that results from applying an entry. Every replica computes the same effects, but only the leader performs
/// them. A new leader uses the machine's state to recover those that its predecessor did not perform.
public enum QueueEffect: Hashable, Sendable {
    /// The session's commands up to `through` have been applied. Emitted at most once per session and entry, after all
    /// of the entry's outcomes and before the deliveries at the end of the entry. Duplicate commands emit it again.
    case applied(SessionID, through: UInt64)
    /// The result of a command that reports more than plain success.
    case outcome(SessionID, sequence: UInt64, Outcome)
    /// The commands that follow one session header were refused.
    case refused(SessionID, SessionRefusal)
    /// A command skipped the sequence number `expected`. It was ignored, as were the commands after it.
    case outOfSequence(SessionID, expected: UInt64)
    /// Messages are delivered to a consumer. This happens at the end of an entry, directly after the outcome of a `get`
    /// or `peek`, for a `reread`, or before the outcome of a command that depends on earlier deliveries.
    case deliver(Delivery)
    /// The queue closed the session because its node expired or restarted.
    case sessionClosed(SessionID)
    /// The queue detached this consumer, to replace it (if suspended or a link's) or to recall blocked dead letters.
    case consumerGone(ConsumerID)
    /// A consumer with credit has become the single active consumer, or is that no longer.
    case activity(ConsumerID, isActive: Bool)
    /// `Command.sealUnused` found attached consumers, so the queue is not deleted automatically.
    case stays
}

/// Consecutive messages of one entry that are delivered to one consumer under consecutive delivery numbers.
public struct Delivery: Hashable, Sendable {
    /// The receiving consumer.
    public var consumer: ConsumerID
    /// The first message's delivery number. Each consumer's numbers start at 1.
    public var firstNumber: UInt64
    /// The entry that holds the bodies.
    public var index: LogIndex
    /// The first message's ordinal within that entry.
    public var firstOrdinal: UInt16
    /// At least 1, at most 4,096.
    public var count: UInt16
    /// The delivery history, which all of these messages share.
    public var history: MessageHistory
    /// Whether the consumer is a link's, which is told the messages' positions.
    public var isForLink: Bool

    /// Creates a delivery.
    public init(
        consumer: ConsumerID, firstNumber: UInt64, index: LogIndex, firstOrdinal: UInt16, count: UInt16,
        history: MessageHistory, isForLink: Bool = false
    ) {
        self.consumer = consumer
        self.firstNumber = firstNumber
        self.index = index
        self.firstOrdinal = firstOrdinal
        self.count = count
        self.history = history
        self.isForLink = isForLink
    }

    /// The last message's delivery number.
    @inlinable public var lastNumber: UInt64 { firstNumber &+ UInt64(count) &- 1 }
    /// The ordinals within the entry.
    @inlinable public var ordinals: Range<Int> { Int(firstOrdinal)..<Int(firstOrdinal) + Int(count) }
}
