public import Primitives

public enum OverflowRule: UInt8, Hashable, Sendable {
    case dropHead = 0
    /// The queue rejects the message. A publisher in confirm mode gets a `basic.nack`.
    case rejectPublish = 1
    case rejectPublishDeadLetter = 2
}

/// Which requeued messages wait before they are delivered again.
public enum DelayedRetryRule: UInt8, Hashable, Sendable {
    case disabled = 0
    case all = 1
    /// Only messages whose delivery failed are delayed.
    case failed = 2
    /// Messages that were requeued without a failure are delayed.
    case returned = 3
    /// Nacked messages back off after `immediateRetries` failures, doubling from 1 to 512 seconds. An outage of a
    /// consumer's dependency thus neither causes a busy loop nor quickly exhausts the delivery limit.
    case refused = 4

    /// How often a nacked message is redelivered immediately before the back-off begins.
    static let immediateRetries: UInt32 = 10
    private static let maxDoublings: UInt32 = 9
    /// The cap on a back-off during which a sole consumer gets no other message, in milliseconds.
    package static let maxBlockingBackOff: UInt64 = 4_000

    /// Returns the back-off in milliseconds after this many failures, or nil for immediate redelivery.
    public static func delay(afterRefusals failures: UInt32) -> UInt64? {
        failures > immediateRetries ? 1_000 << UInt64(min(failures - immediateRetries - 1, maxDoublings)) : nil
    }
}

/// The configuration from a queue's arguments and policies. The leader proposes it as a command, so that it takes
/// effect at the same entry on all replicas.
public struct QueueRules: Hashable, Sendable {
    /// The messages' time to live, in milliseconds.
    public var messageTTL: UInt64?
    /// The maximum number of ready messages. Waiting dead letters can count too, unless `overflow` is `dropHead`.
    public var maxLength: UInt64?
    /// The limit on the ready messages' body bytes. Before state machine version 5, messages that were enqueued before
    /// the limit was set do not count.
    public var maxLengthBytes: UInt64?
    public var overflow = OverflowRule.dropHead
    /// The number of failed deliveries allowed for a message; nil for no limit.
    public var deliveryLimit: UInt32? = QueueRules.defaultLimit
    /// Whether a user has explicitly set the delivery limit to its default value. Requires state machine version 8.
    public var hasExplicitDefaultLimit = false
    public var hasDeadLetterExchange = false
    /// Whether a message over the delivery limit is dropped, instead of kept, if there is no dead-letter exchange.
    public var dropsAtDeliveryLimit = false
    /// Whether this is a classic queue. It has only the priorities that it declares, and a higher-priority consumer
    /// does not displace its single active consumer.
    public var isClassic = false
    /// The highest message priority. If it is set, messages without a priority have priority 0. If it is nil, a classic
    /// queue ignores priorities and a quorum queue uses its full range.
    public var maxPriority: UInt8?
    public var singleActiveConsumer = false
    public var delayedRetry = DelayedRetryRule.refused
    /// The retry delay in milliseconds, which is multiplied by the number of failures (at least 1).
    public var delayedRetryMin: UInt64 = 0
    /// The maximum retry delay in milliseconds; nil means `delayedRetryMin`.
    public var delayedRetryMax: UInt64?
    /// The factor by which each failure lengthens the retry delay; 0 for a linear delay. This and the jitter require
    /// state machine version 7.
    public var delayedRetryMultiplier: UInt8 = 0
    /// The percentage by which a retry delay may be shortened at random.
    public var delayedRetryJitter: UInt8 = 0
    /// The queue-wide delivery limits and message groups.
    public var limits = DeliveryLimits()

    public static let defaultLimit: UInt32 = 20
    /// The extra failures allowed beyond the default limit if a message's back-off was capped at `maxBlockingBackOff`.
    static let extraFailures = QueueRules.defaultLimit - DelayedRetryRule.immediateRetries

    /// Whether a message over the default delivery limit is retried anyway. Capped back-offs exhaust that limit within
    /// 35 seconds, so a brief outage would otherwise park one message after another.
    func allowsExtraFailure(_ state: MessageState, _ reason: ReturnReason, hasShortRetries: Bool) -> Bool {
        guard deliveryLimit == QueueRules.defaultLimit, !hasExplicitDefaultLimit, delayedRetry == .refused,
            !singleActiveConsumer, state.group == 0
        else { return false }
        let excess = state.deliveryCount - QueueRules.defaultLimit
        guard excess == 1, reason.isFailure else { return excess <= QueueRules.extraFailures }
        return reason == .refused && hasShortRetries
    }

    public init() {}

    /// Returns the effective priority in this queue of a message that was published with `priority`.
    func rank(of priority: UInt8?) -> UInt8 {
        guard isClassic else {
            let defaultPriority = maxPriority == nil ? ReadySet.defaultPriority : 0
            return min(priority ?? defaultPriority, maxPriority ?? .max, ReadySet.highestPriority)
        }
        // Without priorities, all messages get the default priority, which is the cheapest to store.
        return maxPriority.map { min(priority ?? 0, $0) } ?? ReadySet.defaultPriority
    }

    /// How many milliseconds a requeued message waits, without jitter; nil if it is redelivered at once.
    func retryDelay(after failures: UInt32, _ reason: ReturnReason) -> UInt64? {
        switch delayedRetry {
        case .disabled: return nil
        case .all: break
        case .failed: if !reason.isFailure { return nil }
        case .returned: if reason.isFailure { return nil }
        case .refused: return reason == .refused ? DelayedRetryRule.delay(afterRefusals: failures) : nil
        }
        var delay = min(delayedRetryMin, QueueRules.maxDuration)
        guard delayedRetryMultiplier != 0 else {
            let (product, didOverflow) = delay.multipliedReportingOverflow(by: UInt64(max(1, failures)))
            return min(didOverflow ? .max : product, delayedRetryMax ?? delay, QueueRules.maxDuration)
        }
        for _ in 1..<min(max(1, failures), 64) {
            delay = min(delay * UInt64(delayedRetryMultiplier), QueueRules.maxDuration)
        }
        return min(delay, delayedRetryMax ?? .max)
    }

    /// A message is suspected to be poison once this many consumers disappeared while they held it. Nil without a
    /// delivery limit.
    ///
    /// Suspected messages are delivered one at a time to find the culprit. That is slow, so it starts only when half of
    /// the delivery limit is used up. A limit below 2 leaves no attempts for the search.
    var poisonThreshold: UInt8? { deliveryLimit.map { UInt8(clamping: $0 / 2 + 1) } }

    func isPoisonCandidate(_ state: MessageState) -> Bool { poisonThreshold.map { state.losses >= $0 } ?? false }

    /// How long a consumer that holds a suspected poison message gets no other message, in milliseconds. Without this
    /// bound, a consumer that acknowledges in batches would wait for ever.
    package static let isolationTime: UInt64 = 60_000

    /// Durations are clamped to this many milliseconds (about 2,000 years), so that sums cannot overflow.
    static let maxDuration: UInt64 = 1 << 46
}

extension QueueMachine {
    /// Timestamps are clamped to this value, so that sums cannot overflow.
    static let maxTimestamp = WallTime(milliseconds: 1 << 60)
}

extension QueueRules {
    private static let flagCount = 14

    /// Writes flags (u16: 1 message TTL, 2 length, 4 bytes, 8 delivery limit, 16 dead letter exchange, 32 drops
    /// failed, 64 single active consumer, 128 delayed retry, 256 its maximum, 512 highest priority, 1,024 classic,
    /// 2,048 limits, 4,096 retry multiplier and jitter, 8,192 chosen default limit), the overflow rule (u8) and, as
    /// varints, the values that the flags announce (priority, multiplier and jitter: u8).
    public func encode(into writer: inout ByteWriter) {
        let isSet = [
            messageTTL != nil, maxLength != nil, maxLengthBytes != nil, deliveryLimit != nil, hasDeadLetterExchange,
            dropsAtDeliveryLimit, singleActiveConsumer, delayedRetry != .disabled, delayedRetryMax != nil,
            maxPriority != nil, isClassic, limits != DeliveryLimits(), delayedRetryMultiplier | delayedRetryJitter != 0,
            hasExplicitDefaultLimit,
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
        if limits != DeliveryLimits() { limits.encode(into: &writer) }
        guard delayedRetryMultiplier | delayedRetryJitter != 0 else { return }
        writer.write(delayedRetryMultiplier)
        writer.write(delayedRetryJitter)
    }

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
        dropsAtDeliveryLimit = isSet(5)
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
        hasExplicitDefaultLimit = isSet(13)
        if isSet(11) { limits = try DeliveryLimits(decoding: &reader) }
        guard isSet(12) else { return }
        delayedRetryMultiplier = try reader.read()
        delayedRetryJitter = try reader.read()
        guard delayedRetryMultiplier | delayedRetryJitter != 0, delayedRetryJitter <= 100 else {
            throw .invalid("jitter")
        }
    }
}
