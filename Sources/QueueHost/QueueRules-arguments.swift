import QuorumQueue
import Topology

extension QueueRules {
    /// What a queue's arguments and policies come to, by the names of the policies' keys. A value of the wrong type or
    /// out of range counts as none: it was refused when it was declared.
    /// - Parameter queue: a classic one has no delivery limit and no priorities unless it asks for them.
    init(_ arguments: TopologyArguments, of queue: QueueRecord) {
        self.init()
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
            // Nodes of an older release do not know it.
            isClassic = queue.followsType
            let highest = UInt8(clamping: number("max-priority") ?? 0)
            maxPriority = isClassic && highest == 0 ? nil : highest
        }
        if case .int(let limit)? = arguments["delivery-limit"] {
            deliveryLimit = limit < 0 ? nil : UInt32(clamping: limit)
            // Whoever wants no end of retries wants them at once.
            if limit < 0 { delayedRetry = .disabled }
        }
        dropsFailed = text("delivery-limit-action") == "drop"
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
    }
}
