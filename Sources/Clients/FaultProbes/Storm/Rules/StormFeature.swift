import AMQP

/// What a queue of a storm may be asked for beyond what all queues do; each comes with a `StormRule` that judges it.
package enum StormFeature: String, CaseIterable, Sendable {
    /// Messages expire, and become dead letters.
    case timeToLive = "ttl"
    case priorities
    /// Messages that fail too often become dead letters; some always fail.
    case deliveryLimit = "delivery-limit"
    /// One consumer is served at a time.
    case singleActiveConsumer = "single-active"
    /// What is too much in the queue becomes dead letters, oldest first.
    case dropHead = "drop-head"
    /// What is too much is refused.
    case rejectPublish = "reject-publish"
    /// Messages are carried to a second queue in transactions, and consumed there.
    case transactions

    private static let timeToLiveMilliseconds: UInt64 = 400
    private static let maxLength: UInt64 = 60
    private static let limit: UInt64 = 3

    /// Consumers of such a queue.
    static let consumers = 2
    /// Messages that a consumer of one that naps may hold.
    static let nappersPrefetch: UInt16 = 20

    /// Its consumers stop to ack now and then, so that messages wait.
    var hasNaps: Bool { self == .timeToLive || self == .dropHead || self == .rejectPublish }
    /// Messages of its own accord come back.
    var hasReturns: Bool { self != .deliveryLimit }
    /// Its length is measured.
    var hasLimit: Bool { self == .dropHead || self == .rejectPublish }

    /// What the queue is declared with.
    ///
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
        case .dropHead, .rejectPublish:
            arguments["x-max-length"] = .int64(Int64(StormFeature.maxLength))
            arguments["x-overflow"] = .string(rawValue)
        }
        arguments["x-dead-letter-exchange"] = .string("")
        arguments["x-dead-letter-routing-key"] = .string(deadLetters)
        return arguments
    }

    /// What such a queue promises.
    var rule: any StormRule {
        switch self {
        case .timeToLive: TimeToLiveRule(milliseconds: StormFeature.timeToLiveMilliseconds)
        case .priorities: PriorityRule()
        case .deliveryLimit: DeliveryLimitRule(limit: StormFeature.limit)
        case .transactions: TransactionRule()
        case .singleActiveConsumer: SingleActiveRule(consumers: StormFeature.consumers)
        case .dropHead: LengthRule(limit: StormFeature.maxLength)
        case .rejectPublish:
            // What consumers give back comes on top.
            LengthRule(
                limit: StormFeature.maxLength,
                returnable: UInt64(StormFeature.consumers) * UInt64(StormFeature.nappersPrefetch))
        }
    }
}
