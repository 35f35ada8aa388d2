import Primitives
import QuorumQueue
import Topology

extension QueueRules {
    /// The rules that follow from a queue's type, arguments and policies. A value of the wrong type or out of range is
    /// ignored.
    init(of queue: QueueRecord, in topology: Topology) {
        self.init()
        let arguments = topology.effectiveArguments(of: queue)
        func number(_ name: String) -> UInt64? {
            if case .int(let value)? = arguments[name] { UInt64(exactly: value) } else { nil }
        }
        func text(_ name: String) -> String? {
            if case .string(let value)? = arguments[name] { value } else { nil }
        }
        messageTTL = number("message-ttl")
        maxLength = number("max-length")
        maxLengthBytes = number("max-length-bytes")
        switch text("overflow") {
        case "reject-publish": overflow = .rejectPublish
        case "reject-publish-dlx": overflow = .rejectPublishDeadLetter
        default: break
        }
        if queue.hasClassicRules {
            deliveryLimit = nil
            delayedRetry = .disabled
            isClassic = queue.followsTypeRules
            let highest = UInt8(clamping: number("max-priority") ?? 0)
            maxPriority = isClassic && highest == 0 ? nil : highest
        } else if topology.hasClassicDefaults(queue) {
            isClassic = true
            deliveryLimit = nil
            // If a policy sets a delivery limit, keep the default back-off, so that a short outage does not exhaust it.
            if arguments["delivery-limit"] == nil { delayedRetry = .disabled }
        }
        if case .int(let limit)? = arguments["delivery-limit"] {
            deliveryLimit = limit < 0 ? nil : UInt32(clamping: limit)
            hasExplicitDefaultLimit = deliveryLimit == QueueRules.defaultLimit
            // A queue with unlimited retries redelivers without a delay by default.
            if limit < 0 { delayedRetry = .disabled }
        }
        dropsAtDeliveryLimit = text("delivery-limit-action") == "drop"
        hasDeadLetterExchange = text("dead-letter-exchange") != nil
        if case .bool(true)? = arguments["single-active-consumer"] { singleActiveConsumer = true }
        switch text("delayed-retry-type") {
        case "all": delayedRetry = .all
        case "failed": delayedRetry = .failed
        case "returned": delayedRetry = .returned
        case "disabled": delayedRetry = .disabled
        default: break
        }
        delayedRetryMin = number("delayed-retry-min") ?? 0
        delayedRetryMax = number("delayed-retry-max")
        if delayedRetry != .disabled, delayedRetry != .refused {
            delayedRetryMultiplier = UInt8(clamping: number("delayed-retry-multiplier") ?? 0)
            delayedRetryJitter = UInt8(min(number("delayed-retry-jitter") ?? 0, 100))
        }
        setLimits(arguments)
    }

    /// Sets the delivery limits. A dependent setting, such as a burst without a rate, is ignored so that it does not
    /// count as a change of the rules.
    private mutating func setLimits(_ arguments: TopologyArguments) {
        // Clamping turns -1 into 0, which stands for no limit.
        func number(_ key: WorkQueueKey) -> UInt32? {
            if case .int(let value)? = arguments[key.rawValue] { UInt32(clamping: value) } else { nil }
        }
        limits.maxUnacknowledged = number(.maxUnacknowledged) ?? 0
        limits.rate = number(.rate) ?? 0
        if case .string(let source)? = arguments[WorkQueueKey.groupBy.rawValue] {
            limits.grouping = max(1, Bytes(source).withUnsafeBytes { CRC32C.checksum($0) })
            limits.groupConcurrency = number(.groupConcurrency) ?? 1
            limits.groupMaxLength = number(.groupMaxLength) ?? 0
            limits.groupRate = number(.groupRate) ?? 0
        }
        if limits.rate != 0, let burst = number(.burst) { limits.burst = burst }
        if limits.rate != 0 || limits.groupRate != 0, let interval = number(.interval) { limits.interval = interval }
    }
}
