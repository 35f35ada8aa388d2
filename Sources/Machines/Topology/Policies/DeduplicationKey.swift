/// The policy keys for unique and replaceable jobs. With `x-`, each is an argument, and also a policy key, because
/// RabbitMQ's deduplication plugin spells them so.
///
/// Earlier releases ignored these arguments, so a declaration is never refused for them.
package enum DeduplicationKey: String, Sendable, CaseIterable {
    case enabled = "message-deduplication"
    case header = "deduplication-header"
    case action = "deduplication-action"
    case cacheTTL = "cache-ttl"
    case cacheSize = "cache-size"

    package init?(argument: String) {
        guard let name = PolicySetting.name(ofArgument: argument) else { return nil }
        self.init(rawValue: name)
    }

    init?(policyKey: String) { self.init(rawValue: PolicySetting.name(ofArgument: policyKey) ?? policyKey) }

    var argument: String { "x-" + rawValue }

    /// Why the value is invalid; nil if it is valid.
    package func problem(_ value: TopologyValue) -> String? {
        guard normalized(value) == nil else { return nil }
        switch self {
        case .enabled: return "expected true or false"
        case .header: return "expected the name of a header"
        case .action: return "expected drop or replace"
        case .cacheTTL, .cacheSize: return "expected a positive integer"
        }
    }

    /// The value in its standard type; nil if it is invalid. Like the plugin, this accepts numbers as text.
    func normalized(_ value: TopologyValue) -> TopologyValue? {
        switch (self, value) {
        case (.enabled, _): value.flag.map { .bool($0) }
        case (.header, .string(let name)) where (1...TopologyLimit.name).contains(name.utf8.count): value
        case (.action, .string("drop")), (.action, .string("replace")): value
        case (.cacheTTL, .int(let number)), (.cacheSize, .int(let number)): number > 0 ? value : nil
        case (.cacheTTL, .string(let text)), (.cacheSize, .string(let text)):
            Int64(text).flatMap { normalized(.int($0)) }
        default: nil
        }
    }
}

extension PolicyRecord {
    func value(of key: DeduplicationKey) -> TopologyValue? { definition[key.rawValue] ?? definition[key.argument] }

    /// Why this policy cannot have a setting; nil if it can, or if the name is not a `DeduplicationKey`.
    func deduplicationProblem(_ name: String, _ settingValue: TopologyValue) -> String? {
        guard let key = DeduplicationKey(policyKey: name) else { return nil }
        if scope == .streams { return "streams do not support \(name)" }
        if kind == .operator { return "an operator policy cannot set \(name)" }
        if key == .cacheTTL && value(of: .action) == .string("replace") {
            return "the deduplication-action replace does not support \(name)"
        }
        return key.problem(settingValue).map { "\(settingValue.term) is not a valid \(name): \($0)" }
    }
}
