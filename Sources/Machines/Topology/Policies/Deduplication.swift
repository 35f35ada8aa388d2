/// How a queue treats messages that have the same key.
package struct Deduplication: Sendable {
    /// Whether the queue checks keys at all.
    package private(set) var isActive = false
    package private(set) var header = DeduplicationKey.header.argument
    /// Whether a new message replaces an older one with the same key, instead of being dropped.
    package private(set) var replaces = false
    /// In milliseconds; 0 if a key is not remembered after the delivery.
    package private(set) var cacheTTL: UInt64 = 0
    /// Nil for the default.
    package private(set) var cacheSize: UInt32?
    /// The settings that have no effect, each with the reason.
    package private(set) var ignored: [String] = []

    fileprivate init(_ setting: (DeduplicationKey) -> TopologyValue?) {
        for key in DeduplicationKey.allCases {
            guard let value = setting(key) else { continue }
            switch (key, key.normalized(value)) {
            case (.enabled, .bool(let flag)?): isActive = flag
            case (.header, .string(let name)?): header = name
            case (.action, let action?): replaces = action == .string("replace")
            case (.cacheTTL, _) where replaces: ignored.append("cache-ttl, because its action is replace")
            case (.cacheTTL, .int(let number)?): cacheTTL = UInt64(clamping: number)
            case (.cacheSize, .int(let number)?): cacheSize = UInt32(clamping: number)
            case (.cacheTTL, _), (.cacheSize, _): ignored.append("\(key.rawValue), which is not a positive integer")
            default:
                // With the default header or action, the queue would discard the wrong messages.
                deactivate(because: "\(key.rawValue) is invalid (\(key.problem(value) ?? ""))")
            }
        }
        if setting(.enabled) == nil && setting(.action) != nil {
            deactivate(because: "message-deduplication is not set")
        }
    }

    private mutating func deactivate(because reason: String) {
        isActive = false
        ignored.append("deduplication keys, because " + reason)
    }
}

extension Topology {
    /// A queue's `DeduplicationKey`s. As in RabbitMQ's plugin, the policy overrides the arguments.
    package func deduplication(of queue: QueueRecord) -> Deduplication {
        let record = policy(.user, of: queue)
        let isStream = queue.type == .stream
        return Deduplication { key in
            isStream ? nil : record?.value(of: key) ?? queue.arguments[key.argument]
        }
    }
}
