/// The valid `WorkQueueKey`s of a queue's arguments, of a policy, or of several of these together.
struct WorkQueueSettings {
    /// A rate with the interval from the same arguments or policy.
    private struct Rate {
        let messages: Int64
        let interval: Int64

        func stricter(_ other: Rate) -> Rate { messages * other.interval <= other.messages * interval ? self : other }
    }

    private static let defaultInterval: Int64 = 1_000

    private var rates: [WorkQueueKey: Rate] = [:]
    /// Everything but the rates and their interval.
    private var values: [WorkQueueKey: TopologyValue] = [:]

    init(_ table: TopologyArguments, prefix: String = "") {
        for key in WorkQueueKey.allCases { values[key] = table[prefix + key.rawValue].flatMap { key.normalized($0) } }
        var interval = WorkQueueSettings.defaultInterval
        if case .int(let configuredInterval)? = values.removeValue(forKey: .interval) { interval = configuredInterval }
        for key in [WorkQueueKey.rate, .groupRate] {
            guard case .int(let messages)? = values.removeValue(forKey: key) else { continue }
            rates[key] = Rate(messages: messages, interval: interval)
        }
    }

    /// Takes the stricter value of each limit. If both sides have `group-by`, the value of `self` wins.
    func merging(_ policy: PolicyRecord?) -> WorkQueueSettings {
        guard let policy else { return self }
        var (merged, other) = (self, WorkQueueSettings(policy.definition))
        if policy.kind == .operator {
            other.values[.groupBy] = nil
            // An operator's ceiling must not raise a default: a higher concurrency would break the ordering.
            for (key, isInUse) in [
                (WorkQueueKey.groupConcurrency, values[.groupBy] != nil), (.burst, rates[.rate] != nil),
            ]
            where isInUse && values[key] == nil {
                other.values[key] = nil
            }
        }
        merged.rates.merge(other.rates) { $0.stricter($1) }
        merged.values.merge(other.values) { PolicySetting.Merging.tighter.merge($0, $1) }
        return merged
    }

    /// The settings by their policy keys. Both rates refer to one interval.
    var fields: [(String, TopologyValue)] {
        var allValues = values
        if let interval = commonInterval {
            if interval != WorkQueueSettings.defaultInterval { allValues[.interval] = .int(interval) }
            for (key, rate) in rates {
                allValues[key] = .int(min(rate.messages * interval / rate.interval, WorkQueueKey.maximum))
            }
        }
        return WorkQueueKey.allCases.compactMap { key in allValues[key].map { (key.rawValue, $0) } }
    }

    /// The least common multiple of the intervals. If that is too large, the longer interval, which rounds a rate down.
    private var commonInterval: Int64? {
        let intervals = rates.values.map(\.interval)
        guard let longer = intervals.max(), let shorter = intervals.min() else { return nil }
        var (divisor, rest) = (longer, shorter)
        while rest != 0 { (divisor, rest) = (rest, divisor % rest) }
        let multiple = longer / divisor * shorter
        return multiple <= WorkQueueKey.maximum ? multiple : longer
    }
}

extension TopologyArguments {
    /// Replaces all `WorkQueueKey`s. `settings` is called only if there are any.
    func replacingWorkQueueKeys(with settings: () -> WorkQueueSettings?) -> TopologyArguments {
        guard fields.contains(where: { WorkQueueKey(rawValue: $0.name) != nil }) else { return self }
        let otherFields = fields.filter { WorkQueueKey(rawValue: $0.name) == nil }.map { ($0.name, $0.value) }
        return TopologyArguments(otherFields + (settings()?.fields ?? []))
    }
}
