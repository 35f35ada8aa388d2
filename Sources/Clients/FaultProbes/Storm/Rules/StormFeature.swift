import AMQP

/// An optional queue feature that a storm tests. Each has a `StormRule` that checks it.
package enum StormFeature: String, CaseIterable, Sendable {
    /// Messages expire, and become dead letters.
    case timeToLive = "ttl"
    case priorities
    /// Messages that fail too often become dead letters; some always fail.
    case deliveryLimit = "delivery-limit"
    case singleActiveConsumer = "single-active"
    /// On overflow, the oldest messages are dead-lettered.
    case dropHead = "drop-head"
    case rejectPublish = "reject-publish"
    /// Messages are moved to a second queue in transactions, and consumed there.
    case transactions
    /// Messages have keys, and one message of each key is in progress at a time.
    case groups
    /// The rate of deliveries and the number of unacknowledged messages are limited.
    case deliveryRate = "delivery-rate"

    private static let timeToLiveMilliseconds: UInt64 = 400
    private static let maxLength: UInt64 = 60
    private static let limit: UInt64 = 3
    private static let maxUnacknowledged: Int64 = 30

    static let consumers = 2
    static let pausingPrefetch: UInt16 = 20

    /// Whether consumers periodically stop acknowledging, so that a backlog builds up.
    var pausesAcks: Bool { self == .timeToLive || self == .dropHead || self == .rejectPublish }
    var requeuesRandomly: Bool { self != .deliveryLimit }
    var needsBacklog: Bool { self == .priorities || self == .deliveryRate }
    /// The maximum publish rate per second that lets consumers catch up after a fault.
    var highestPublishRate: Double { self == .deliveryRate ? Double(DeliveryRateRule.rate) / 2 : .infinity }
    /// Whether the queue has a length limit, so that its length is sampled.
    var hasLimit: Bool { self == .dropHead || self == .rejectPublish }

    /// - Parameter deadLetters: the queue that takes dead letters.
    func arguments(deadLetters: String) -> FieldTable {
        var arguments: FieldTable = [:]
        switch self {
        case .timeToLive: arguments["x-message-ttl"] = .int64(Int64(StormFeature.timeToLiveMilliseconds))
        case .priorities, .transactions: return arguments
        case .deliveryLimit: arguments["x-delivery-limit"] = .int64(Int64(StormFeature.limit))
        case .singleActiveConsumer:
            arguments["x-single-active-consumer"] = .bool(true)
            return arguments
        case .groups: arguments["x-group-by"] = .string("property:correlation_id")
        case .deliveryRate:
            arguments["x-delivery-rate"] = .int64(Int64(DeliveryRateRule.rate))
            arguments["x-delivery-burst"] = .int64(Int64(DeliveryRateRule.burst))
            arguments["x-max-unacknowledged"] = .int64(StormFeature.maxUnacknowledged)
        case .dropHead, .rejectPublish:
            arguments["x-max-length"] = .int64(Int64(StormFeature.maxLength))
            arguments["x-overflow"] = .string(rawValue)
        }
        arguments["x-dead-letter-exchange"] = .string("")
        arguments["x-dead-letter-routing-key"] = .string(deadLetters)
        return arguments
    }

    var rule: any StormRule {
        switch self {
        case .timeToLive: TimeToLiveRule(milliseconds: StormFeature.timeToLiveMilliseconds)
        case .priorities: PriorityRule()
        case .deliveryLimit: DeliveryLimitRule(limit: StormFeature.limit)
        case .transactions: TransactionRule()
        case .groups: GroupRule()
        case .deliveryRate: DeliveryRateRule()
        case .singleActiveConsumer: SingleActiveRule(consumers: StormFeature.consumers)
        case .dropHead: LengthRule(limit: StormFeature.maxLength)
        case .rejectPublish:
            // Requeued messages may exceed the limit.
            LengthRule(
                limit: StormFeature.maxLength,
                returnable: UInt64(StormFeature.consumers) * UInt64(StormFeature.pausingPrefetch))
        }
    }
}
