extension PolicyRecord {
    /// The parts of the policy that have no effect, as one sentence each.
    package var warnings: [String] {
        var warnings: [String] = []
        if !PermissionPattern.isValid(pattern) {
            warnings.append("the pattern does not compile on this node, so the policy applies to nothing")
        }
        return warnings + definition.fields.compactMap { warning(about: $0.name) }
    }

    private func warning(about key: String) -> String? {
        if FederationPolicy.keys.contains(key) { return federationWarning(about: key) }
        if key == "max-age", definition[key]?.isAge == false {
            return "max-age has no effect, because it is not a number followed by one of Y, M, D, h, m and s"
        }
        if let value = definition[key], let problem = workQueueProblem(key, value) {
            return "\(key) has no effect, because \(problem)"
        }
        if key == WorkQueueKey.interval.rawValue,
            [WorkQueueKey.rate, .groupRate].allSatisfy({ definition[$0.rawValue] == nil })
        {
            return "\(key) has no effect without a rate in the same policy"
        }
        if key == "delayed-retry-multiplier" || key == "delayed-retry-jitter", definition["delayed-retry-type"] == nil {
            return "\(key) has an effect only on queues with x-delayed-retry-type"
        }
        let isUnused = PolicySetting.ineffective.contains(key) || PolicySetting.named(key) == nil
        if let queues = queuesExcluded(by: key) {
            return "\(key) " + (isUnused ? "has no effect in Warren, and " : "")
                + "prevents the whole policy from \(queues)"
        }
        if isUnused { return "\(key) has no effect in Warren" }
        if PolicySetting.effectiveOnlyForStreams.contains(key) && scope != .streams {
            return "\(key) has an effect only on streams"
        }
        let isForExchanges = key == "alternate-exchange"
        guard scope != .all, isForExchanges != (scope == .exchanges) else { return nil }
        return "\(key) has no effect on \(scope == .exchanges ? "exchanges" : "queues")"
    }

    /// As in RabbitMQ, a policy does not apply at all to a queue whose type lacks one of its keys. A quorum-queue key
    /// excludes classic queues, but that causes a warning only if the policy targets classic queues.
    private func queuesExcluded(by key: String) -> String? {
        guard scope != .exchanges else { return nil }
        if scope == .streams { return PolicySetting.foreignToStreams.contains(key) ? "applying to any stream" : nil }
        if PolicySetting.onlyForStreams.contains(key) {
            let reachesStreams =
                (scope == .all || scope == .queues)
                && !definition.fields.contains { PolicySetting.foreignToStreams.contains($0.name) }
            return reachesStreams ? "applying to queues other than streams" : "applying to any queue"
        }
        if scope == .classicQueues {
            return PolicySetting.foreignToClassicQueues.contains(key) ? "applying to any queue" : nil
        }
        guard PolicySetting.foreignToQuorumQueues.contains(key) else { return nil }
        return scope == .quorumQueues ? "applying to any queue" : "applying to queues that are declared as quorum"
    }
}
