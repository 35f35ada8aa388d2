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

    /// What becomes of a setting; nil when the key is not RabbitMQ's. Of several rules the first holds.
    static func outcome(_ key: String, _ value: String) -> Outcome? {
        guard let rule = rules.first(where: { $0.patterns.contains { $0.matches(key) } }) else { return nil }
        let word = value.withoutTypographicQuotes.filter { $0 != "\"" }.lowercased()
        return rule.exceptions.contains(word) ? .holds : rule.outcome
    }

    /// The keys that the table names one by one.
    static let names = rules.flatMap { $0.patterns.filter(\.isPlain).map(\.text) }

    private static let rules = refusals + tlsRules + serverRules + pluginRules
}
