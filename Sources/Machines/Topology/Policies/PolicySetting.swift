import Primitives

/// A policy setting, with RabbitMQ's name, value type and error wording.
struct PolicySetting: Sendable {
    enum Values: Sendable {
        /// An AMQP short string.
        case name
        case integers(ClosedRange<Int64>)
        case words([String])
        case text
        case flag
        case age
        /// A `WorkQueueKey` or a `DeduplicationKey`, whose values are checked and merged separately.
        case workQueue
    }

    /// How two values for the same queue are merged.
    enum Merging: Sendable {
        /// The first value wins: the argument, or the user policy.
        case first
        /// The second value wins: the policy, or the operator policy.
        case second
        case smaller
        case larger
        /// The smaller of two limits wins; a negative number means unlimited.
        case tighter
    }

    let name: String
    let values: Values
    /// The name of the value in RabbitMQ's error text.
    let noun: String
    var argumentMerging = Merging.first
    /// How the user policy is merged with the operator policy; nil if operator policies cannot have this setting.
    var operatorPolicyMerging: Merging?

    var isForOperators: Bool { operatorPolicyMerging != nil }

    /// The error text for an invalid value; nil if it is valid.
    func problem(_ value: TopologyValue) -> String? {
        let isValid =
            switch (values, value) {
            case (.name, .string(let name)): name.utf8.count <= TopologyLimit.name
            case (.integers(let range), .int(let number)): range.contains(number)
            case (.text, .string), (.workQueue, _): true
            case (.flag, _): value.flag != nil
            case (.age, .string(let age)): StreamAge.milliseconds(age) != nil
            case (.words(let words), .string(let word)): words.contains { $0.hasSameBytes(as: word) }
            default: false
            }
        return isValid ? nil : "\(value.term) is not a valid \(noun)"
    }
}

extension PolicySetting.Merging {
    func merge(_ first: TopologyValue, _ second: TopologyValue) -> TopologyValue {
        switch self {
        case .first: return first
        case .second: return second
        case .smaller, .larger, .tighter: break
        }
        if case .string(let a) = first, case .string(let b) = second, let firstAge = StreamAge.milliseconds(a),
            let secondAge = StreamAge.milliseconds(b)
        {
            return (firstAge <= secondAge) == (self != .larger) ? first : second
        }
        // Arguments of another type are refused when a queue is declared.
        guard case .int(let a) = first, case .int(let b) = second else { return first }
        let isSmaller = self == .smaller || (self == .tighter && a >= 0 && b >= 0)
        return .int(isSmaller ? min(a, b) : max(a, b))
    }
}

extension PolicySetting {
    private static let atLeast0 = Values.integers(0...Int64.max)
    private static let atLeast1 = Values.integers(1...Int64.max)

    private static let all: [PolicySetting] = [
        PolicySetting(name: "alternate-exchange", values: .name, noun: "alternate exchange name"),
        PolicySetting(
            name: "consumer-disconnected-timeout", values: atLeast0, noun: "consumer disconnected timeout",
            argumentMerging: .smaller),
        PolicySetting(name: "consumer-timeout", values: atLeast0, noun: "consumer timeout", argumentMerging: .smaller),
        PolicySetting(name: "dead-letter-exchange", values: .name, noun: "dead letter exchange name"),
        PolicySetting(name: "dead-letter-routing-key", values: .name, noun: "dead letter routing key"),
        PolicySetting(
            name: "dead-letter-strategy", values: .words(["at-most-once", "at-least-once"]),
            noun: "dead letter strategy"),
        PolicySetting(
            name: "delayed-retry-jitter", values: .integers(0...100),
            noun: "delayed retry jitter. Must be a whole percentage from 0 to 100", argumentMerging: .second,
            operatorPolicyMerging: .second),
        PolicySetting(
            name: "delayed-retry-multiplier", values: .integers(2...100),
            noun: "delayed retry multiplier. Must be an integer from 2 to 100", argumentMerging: .second,
            operatorPolicyMerging: .second),
        PolicySetting(
            name: "delayed-retry-max", values: atLeast1,
            noun: "delayed retry maximum delay. Must be a positive integer", argumentMerging: .smaller,
            operatorPolicyMerging: .smaller),
        PolicySetting(
            name: "delayed-retry-min", values: atLeast1,
            noun: "delayed retry minimum delay. Must be a positive integer", argumentMerging: .smaller,
            operatorPolicyMerging: .larger),
        PolicySetting(
            name: "delayed-retry-type", values: .words(["all", "failed", "returned", "disabled"]),
            noun: "delayed retry type. Must be one of: all, failed, returned, disabled", argumentMerging: .second,
            operatorPolicyMerging: .second),
        // This has no effect, but policies of release 0.5.0 may have it.
        PolicySetting(name: "deliver-ahead", values: .flag, noun: "deliver-ahead value. Must be true or false"),
        PolicySetting(
            name: "delivery-limit", values: .integers(Int64.min...Int64.max), noun: "delivery limit",
            argumentMerging: .tighter, operatorPolicyMerging: .tighter),
        PolicySetting(
            name: "delivery-limit-action", values: .words(["park", "drop"]), noun: "delivery limit action"),
        PolicySetting(
            name: "expires", values: atLeast1, noun: "queue expiry", argumentMerging: .smaller,
            operatorPolicyMerging: .smaller),
        PolicySetting(
            name: "history-max-age", values: .age, noun: "history age", argumentMerging: .smaller,
            operatorPolicyMerging: .smaller),
        PolicySetting(
            name: "history-max-bytes", values: atLeast1, noun: "history size in bytes", argumentMerging: .smaller,
            operatorPolicyMerging: .smaller),
        PolicySetting(name: "initial-cluster-size", values: atLeast0, noun: "cluster size"),
        // Earlier releases accepted any text. A text that is not an age has no effect, and causes a warning.
        PolicySetting(name: "max-age", values: .text, noun: "max age"),
        PolicySetting(
            name: "max-in-memory-bytes", values: atLeast0, noun: "maximum memory in bytes", argumentMerging: .smaller,
            operatorPolicyMerging: .smaller),
        PolicySetting(
            name: "max-in-memory-length", values: atLeast0, noun: "maximum memory in bytes", argumentMerging: .smaller,
            operatorPolicyMerging: .smaller),
        PolicySetting(
            name: "max-length", values: atLeast0, noun: "maximum length", argumentMerging: .smaller,
            operatorPolicyMerging: .smaller),
        PolicySetting(
            name: "max-length-bytes", values: atLeast0, noun: "maximum length in bytes", argumentMerging: .smaller,
            operatorPolicyMerging: .smaller),
        PolicySetting(
            name: "message-ttl", values: atLeast0, noun: "message TTL", argumentMerging: .smaller,
            operatorPolicyMerging: .smaller),
        PolicySetting(name: "nack-mode", values: .words(["failed", "returned"]), noun: "nack mode"),
        PolicySetting(
            name: "overflow", values: .words(["drop-head", "reject-publish", "reject-publish-dlx"]),
            noun: "overflow value", argumentMerging: .second, operatorPolicyMerging: .second),
        PolicySetting(
            name: "queue-leader-locator", values: .words(TopologyArguments.leaderLocators),
            noun: "queue leader locator value"),
        PolicySetting(
            name: "queue-master-locator", values: .words(TopologyArguments.leaderLocators),
            noun: "queue master locator value"),
        PolicySetting(name: "queue-mode", values: .words(["default", "lazy"]), noun: "queue-mode value"),
        PolicySetting(
            name: "queue-version", values: .integers(1...2), noun: "queue-version value", operatorPolicyMerging: .second
        ),
        PolicySetting(
            name: "stream-filter-size-bytes", values: .integers(16...255),
            noun: "filter size. Valid range is 16-255"),
        PolicySetting(name: "stream-max-segment-size-bytes", values: atLeast0, noun: "segment size"),
        PolicySetting(
            name: "target-group-size", values: atLeast1, noun: "qq target count value", operatorPolicyMerging: .larger),
    ]

    private static let workQueueSettings = WorkQueueKey.allCases.map {
        PolicySetting(name: $0.rawValue, values: .workQueue, noun: $0.rawValue, operatorPolicyMerging: .tighter)
    }

    private static let deduplicationSettings = DeduplicationKey.allCases.flatMap { [$0.rawValue, $0.argument] }.map {
        PolicySetting(name: $0, values: .workQueue, noun: $0, argumentMerging: .second)
    }

    private static let byName = Dictionary(
        uniqueKeysWithValues: (all + workQueueSettings + deduplicationSettings).map { ($0.name, $0) })

    static func named(_ name: String) -> PolicySetting? { byName[name] }

    /// The setting name that corresponds to a `queue.declare` argument; nil if the argument lacks the `x-` prefix.
    static func name(ofArgument argument: String) -> String? {
        guard argument.utf8.starts(with: "x-".utf8) else { return nil }
        return argument == "x-quorum-target-group-size" ? "target-group-size" : String(argument.dropFirst(2))
    }

    // A policy with one of these does not apply to queues of the type at all, as in RabbitMQ.
    static let foreignToQuorumQueues: Set<String> = [
        "initial-cluster-size", "max-age", "queue-mode", "stream-max-segment-size-bytes",
    ]
    static let foreignToClassicQueues: Set<String> = [
        "dead-letter-strategy", "delivery-limit", "initial-cluster-size", "max-age", "max-in-memory-bytes",
        "max-in-memory-length", "stream-max-segment-size-bytes", "target-group-size",
    ]
    static let foreignToStreams: Set<String> = [
        "dead-letter-exchange", "dead-letter-routing-key", "dead-letter-strategy", "delayed-retry-max",
        "delayed-retry-jitter", "delayed-retry-multiplier", "delayed-retry-min", "delayed-retry-type", "delivery-limit",
        "delivery-limit-action", "expires",
        "history-max-age", "history-max-bytes", "max-in-memory-bytes", "max-in-memory-length", "max-length",
        "message-ttl", "nack-mode", "overflow", "queue-mode", "target-group-size",
    ]
    /// A policy with one of these applies only to streams.
    static let onlyForStreams = foreignToQuorumQueues.intersection(foreignToClassicQueues)
    /// Other queues ignore these, but take the rest of the policy.
    static let effectiveOnlyForStreams: Set<String> = ["stream-filter-size-bytes"]

    /// Settings that are accepted because RabbitMQ has them, and that change nothing here.
    static let ineffective: Set<String> = [
        "max-in-memory-bytes", "max-in-memory-length", "queue-mode", "queue-version", "target-group-size",
    ]
}

extension TopologyArguments {
    /// RabbitMQ's values of a leader locator, old and new. All but the first mean the same.
    package static let leaderLocators = ["client-local", "balanced", "random", "least-leaders", "min-masters"]
}

extension TopologyValue {
    /// A boolean, also as text or as 0 or 1; nil for any other value.
    package var flag: Bool? {
        switch self {
        case .bool(let flag): flag
        case .string(let text): Bool(text.lowercased())
        case .int(let number) where number == 0 || number == 1: number == 1
        default: nil
        }
    }

    /// The value as an Erlang term, as RabbitMQ shows it in error texts.
    package var term: String {
        switch self {
        case .string(let text): "<<\"\(text)\">>"
        case .bytes(let bytes): "<<\"\(String(decoding: bytes))\">>"
        case .double(let bits): "\(Double(bitPattern: bits))"
        case .list(let values): "[" + values.map(\.term).joined(separator: ",") + "]"
        case .table(let table):
            "#{" + table.fields.map { "<<\"\($0.name)\">> => \($0.value.term)" }.joined(separator: ",") + "}"
        case .void: "null"
        case .bool, .int, .timestamp: text
        }
    }
}
