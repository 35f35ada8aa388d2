/// Keys of RabbitMQ's that need no code here, so that its configuration files can be taken over.
///
/// What nothing depends on is passed over with a warning. What would make a node less safe, or its clients fail, when
/// it had no effect is refused with the reason.
struct RabbitMQKeys {
    /// What becomes of a setting.
    enum Outcome: Hashable, Sendable {
        /// It says how it is here anyway.
        case holds
        /// It has no effect, for this reason.
        case passedOver(String)
        /// A node does not start with it, for this reason.
        case refused(String)
        /// RabbitMQ has no such key either, but released versions start with any key of its section.
        case unknown
    }

    private let outcome: Outcome
    /// Values that say how it is here anyway.
    private let exceptions: [String]
    private let patterns: [KeyPattern]

    static func passedOver(_ reason: String, unless exceptions: String..., keys: [KeyPattern]) -> RabbitMQKeys {
        RabbitMQKeys(outcome: .passedOver(reason), exceptions: exceptions, patterns: keys)
    }

    static func refused(_ reason: String, unless exceptions: String..., keys: [KeyPattern]) -> RabbitMQKeys {
        RabbitMQKeys(outcome: .refused(reason), exceptions: exceptions, patterns: keys)
    }

    static func unknown(keys: [KeyPattern]) -> RabbitMQKeys {
        RabbitMQKeys(outcome: .unknown, exceptions: [], patterns: keys)
    }

    /// Returns the outcome of the first rule that matches, or nil if none does.
    static func outcome(of setting: Setting) -> Outcome? {
        guard let rule = rules.first(where: { $0.patterns.contains { $0.matches(setting.key) } }) else { return nil }
        return rule.exceptions.contains(setting.word) ? .holds : rule.outcome
    }

    /// The keys that the table names one by one.
    static let names = rules.flatMap { $0.patterns.filter(\.isPlain).map(\.text) }

    private static let rules = refusals + tlsRules + serverRules + pluginRules + protocolRules
}
