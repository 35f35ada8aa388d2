public import Primitives

/// What happens to a message that a full queue is sent.
public enum OverflowRule: UInt8, Hashable, Sendable {
    /// It is taken, and the oldest go.
    case dropHead = 0
    /// It is refused: a publisher that wants confirms gets a `basic.nack`.
    case rejectPublish = 1
    /// It is refused and becomes a dead letter.
    case rejectPublishDeadLetter = 2
}

/// Which returned messages wait before they are delivered again.
public enum DelayedRetryRule: UInt8, Hashable, Sendable {
    /// None does.
    case disabled = 0
    /// All do.
    case all = 1
    /// Those whose delivery failed.
    case failed = 2
    /// Those whose delivery did not.
    case returned = 3
    /// Those that a consumer refuses again and again: after `patience` failures they wait a second, and then twice as
    /// long each time. So an outage of what the consumer needs neither spins nor uses up the delivery limit at once.
    case refused = 4

    /// Failures that `refused` lets pass.
    static let patience: UInt32 = 10
    private static let longestDoubling: UInt32 = 9

    /// How long a message refused so often waits, in milliseconds; nil for not at all.
    public static func delay(afterRefusals failures: UInt32) -> UInt64? {
        failures > patience ? 1_000 << UInt64(min(failures - patience - 1, longestDoubling)) : nil
    }
}

/// What a queue's arguments and policies ask of it. They come by a command of the leader, so that all replicas know
/// them from the same entry on.
public struct QueueRules: Hashable, Sendable {
    /// Milliseconds that a message lives.
    public var messageTTL: UInt64?
    /// Most messages that wait, dead letters included.
    public var maxLength: UInt64?
    /// Most bytes of bodies that wait. Before version 5, messages that came before the limit do not count.
    public var maxLengthBytes: UInt64?
    /// What happens beyond these limits.
    public var overflow = OverflowRule.dropHead
    /// How often a message may fail; nil for ever.
    public var deliveryLimit: UInt32? = 20
    /// Whether dead letters are to be published elsewhere.
    public var hasDeadLetterExchange = false
    /// Whether a message that failed too often is dropped where there is no dead letter exchange. Otherwise it is kept
    /// among the dead letters.
    public var dropsFailed = false
    /// Whether it is a classic queue: it has the priorities that it asks for, and its single active consumer gives way
    /// to nobody.
    public var isClassic = false
    /// The highest priority of a classic queue's messages, and those without one have 0; nil for a classic queue that
    /// has no priorities, and where all count.
    public var maxPriority: UInt8?
    /// Whether only one consumer is served at a time.
    public var singleActiveConsumer = false
    /// Which returned messages wait.
    public var delayedRetry = DelayedRetryRule.refused
    /// Milliseconds that they wait for each failure.
    public var delayedRetryMin: UInt64 = 0
    /// Most milliseconds that they wait; nil for `delayedRetryMin`.
    public var delayedRetryMax: UInt64?

    /// Those of a queue without arguments and policies.
    public init() {}

    /// The priority among the messages of the queue that one with this priority, or none, has.
    func rank(of priority: UInt8?) -> UInt8 {
        guard isClassic else {
            let usual = maxPriority == nil ? ReadySet.usualPriority : 0
            return min(priority ?? usual, maxPriority ?? .max, ReadySet.highestPriority)
        }
        // Where all are alike they have the one that is kept in the least room.
        return maxPriority.map { min(priority ?? 0, $0) } ?? ReadySet.usualPriority
    }

    /// A message is a *suspect* once this many consumers were lost while they held it; nil without a delivery limit.
    ///
    /// Suspects are delivered one at a time, which is slow, so that begins only after half of the limit. The other half
    /// remains for finding out which message is to blame. A limit below 2 has no crash to spare.
    var suspectThreshold: UInt8? { deliveryLimit.map { UInt8(clamping: $0 / 2 + 1) } }

    func isSuspect(_ state: MessageState) -> Bool { suspectThreshold.map { state.losses >= $0 } ?? false }

    /// The milliseconds for which a consumer that holds a suspect gets nothing else. Without a bound, a consumer that
    /// acknowledges in batches would wait for ever.
    package static let isolationTime: UInt64 = 60_000

    /// Longest time that counts, in milliseconds, so that sums cannot overflow: some 2,000 years.
    static let longestTime: UInt64 = 1 << 46
}

extension QueueMachine {
    /// What is later counts as this, so that sums cannot overflow.
    static let latestTime = WallTime(milliseconds: 1 << 60)
}

extension QueueRules {
    private static let flagCount = 11

    /// Writes flags (u16: 1 message TTL, 2 length, 4 bytes, 8 delivery limit, 16 dead letter exchange, 32 drops
    /// failed, 64 single active consumer, 128 delayed retry, 256 its maximum, 512 highest priority, 1,024 classic), the
    /// overflow rule (u8) and, as varints, the values that the flags announce; the priority is a u8.
    public func encode(into writer: inout ByteWriter) {
        let isSet = [
            messageTTL != nil, maxLength != nil, maxLengthBytes != nil, deliveryLimit != nil, hasDeadLetterExchange,
            dropsFailed, singleActiveConsumer, delayedRetry != .disabled, delayedRetryMax != nil,
            maxPriority != nil, isClassic,
        ]
        var flags: UInt16 = 0
        for (bit, isOn) in isSet.enumerated() where isOn { flags |= 1 << bit }
        writer.write(flags)
        writer.write(overflow.rawValue)
        if let messageTTL { writer.writeVarint(messageTTL) }
        if let maxLength { writer.writeVarint(maxLength) }
        if let maxLengthBytes { writer.writeVarint(maxLengthBytes) }
        if let deliveryLimit { writer.writeVarint(UInt64(deliveryLimit)) }
        if delayedRetry != .disabled {
            writer.write(delayedRetry.rawValue)
            writer.writeVarint(delayedRetryMin)
        }
        if let delayedRetryMax { writer.writeVarint(delayedRetryMax) }
        if let maxPriority { writer.write(maxPriority) }
    }

    /// - Throws: when the bytes end early or hold what `encode(into:)` does not write.
    public init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let flags = try reader.read(UInt16.self)
        guard flags < 1 << QueueRules.flagCount else { throw .invalid("rules' flags") }
        func isSet(_ bit: Int) -> Bool { flags & 1 << bit != 0 }
        guard let overflow = OverflowRule(rawValue: try reader.read()) else { throw .invalid("overflow rule") }
        self.overflow = overflow
        if isSet(0) { messageTTL = try reader.readVarint() }
        if isSet(1) { maxLength = try reader.readVarint() }
        if isSet(2) { maxLengthBytes = try reader.readVarint() }
        deliveryLimit = isSet(3) ? try reader.readVarint32("delivery limit") : nil
        hasDeadLetterExchange = isSet(4)
        dropsFailed = isSet(5)
        singleActiveConsumer = isSet(6)
        delayedRetry = .disabled
        if isSet(7) {
            guard let retry = DelayedRetryRule(rawValue: try reader.read()), retry != .disabled else {
                throw .invalid("delayed retry")
            }
            delayedRetry = retry
            delayedRetryMin = try reader.readVarint()
        }
        if isSet(8) { delayedRetryMax = try reader.readVarint() }
        if isSet(9) { maxPriority = try reader.read() }
        isClassic = isSet(10)
    }
}
