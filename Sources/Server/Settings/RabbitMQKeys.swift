/// Rules for the RabbitMQ keys that Warren does not implement, so that existing configuration files can be reused.
///
/// A harmless key is ignored with a warning. A key is rejected, with a reason, if ignoring it would make the node less
/// safe or break its clients.
struct RabbitMQKeys {
    enum Outcome: Hashable, Sendable {
        /// The setting matches Warren's fixed behavior.
        case satisfied
        /// The setting is ignored, for the given reason.
        case ignored(String)
        /// The setting prevents the node from starting, for the given reason.
        case refused(String)
        /// RabbitMQ has no such key either, but earlier releases accepted any key in its section.
        case unknown
    }

    private let outcome: Outcome
    /// Values that match Warren's fixed behavior, and are accepted silently.
    private let exceptions: [String]
    private let patterns: [KeyPattern]

    static func ignored(_ reason: String, unless exceptions: String..., keys: [KeyPattern]) -> RabbitMQKeys {
        RabbitMQKeys(outcome: .ignored(reason), exceptions: exceptions, patterns: keys)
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
        return rule.exceptions.contains(setting.word) ? .satisfied : rule.outcome
    }

    static let names = rules.flatMap { $0.patterns.filter(\.isPlain).map(\.text) }

    private static let rules = refusals + tlsRules + serverRules + pluginRules + protocolRules
}
