import HashTreeCollections
import Primitives

/// The policy keys for message groups and delivery limits. With `x-`, each is also an argument.
///
/// Earlier releases stored these names with any value. A stored value that is invalid has no effect.
package enum WorkQueueKey: String, Sendable, CaseIterable {
    case groupBy = "group-by"
    case groupConcurrency = "group-concurrency"
    case groupMaxLength = "group-max-length"
    case groupRate = "group-delivery-rate"
    case rate = "delivery-rate"
    case interval = "delivery-rate-interval"
    case burst = "delivery-burst"
    case maxUnacknowledged = "max-unacknowledged"

    /// The largest value of any key. The product of two values fits into 63 bits.
    static let maximum = Int64(Int32.max)
    private static let properties = ["correlation_id", "message_id", "type", "user_id", "app_id", "group_id"]

    package init?(argument: String) {
        guard let name = PolicySetting.name(ofArgument: argument) else { return nil }
        self.init(rawValue: name)
    }

    /// Why the value is invalid; nil if it is valid.
    package func problem(_ value: TopologyValue) -> String? {
        guard normalized(value) == nil else { return nil }
        guard self != .groupBy else {
            return "expected routing-key, header:NAME, or property:NAME with one of "
                + WorkQueueKey.properties.joined(separator: ", ")
        }
        let range = "expected an integer from 1 to \(WorkQueueKey.maximum)"
        return self == .groupConcurrency ? range + ", or -1 for no limit" : range
    }

    /// The value in its standard spelling; nil if it is invalid.
    func normalized(_ value: TopologyValue) -> TopologyValue? {
        switch value {
        case .string(let text) where self == .groupBy: WorkQueueKey.normalizedGroupSource(text).map { .string($0) }
        case .int(let number) where self != .groupBy:
            (1...WorkQueueKey.maximum).contains(number) || (number == -1 && self == .groupConcurrency) ? value : nil
        default: nil
        }
    }

    /// Client libraries write `correlation_id`, `correlation-id` or `CorrelationId`. Only a header's name is exact.
    private static func normalizedGroupSource(_ text: String) -> String? {
        func normalizedWord(_ word: String) -> String { word.lowercased().filter { $0 != "-" && $0 != "_" } }
        let parts = text.utf8.split(separator: UInt8(ascii: ":"), maxSplits: 1, omittingEmptySubsequences: false)
            .map { String(decoding: $0, as: UTF8.self) }
        guard parts.count == 2 else { return normalizedWord(text) == "routingkey" ? "routing-key" : nil }
        let name = parts[1]
        switch normalizedWord(parts[0]) {
        case "header":
            // Reject stray spaces: with `header: tenant`, no message would have a group key.
            let isName = (1...TopologyLimit.name).contains(name.utf8.count) && name.first != " " && name.last != " "
            return isName ? "header:\(name)" : nil
        case "property":
            let property = properties.first { normalizedWord($0) == normalizedWord(name) }
            return property.map { $0 == "group_id" ? "property:app_id" : "property:\($0)" }
        default: return nil
        }
    }
}

extension PolicyRecord {
    /// Why this policy cannot have a work-queue or deduplication setting; nil if it can, and for other settings.
    func workQueueProblem(_ name: String, _ value: TopologyValue) -> String? {
        guard let key = WorkQueueKey(rawValue: name) else { return deduplicationProblem(name, value) }
        if scope == .streams { return "streams do not support \(name)" }
        if kind == .operator && key == .groupBy { return "an operator policy cannot set \(name)" }
        return key.problem(value).map { "\(value.term) is not a valid \(name): \($0)" }
    }
}

extension TopologyState {
    /// Marks the queues that have message groups now; see `QueueRecord.hasNarrowGroups`.
    mutating func markQueuesWithNarrowGroups() {
        let topology = Topology(self)
        for id in queueIDs {
            guard var record = queue(id: id),
                topology.effectiveArguments(of: record)[WorkQueueKey.groupBy.rawValue] != nil
            else { continue }
            record.hasNarrowGroups = true
            hosts[Bytes(record.vhost)]?.update(record)
        }
    }
}
