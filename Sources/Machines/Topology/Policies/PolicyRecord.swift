/// Distinguishes user and operator policies. At most one of each kind applies to a queue or exchange.
package enum PolicyKind: UInt8, Hashable, Sendable, CaseIterable {
    /// Set by the users of the virtual host.
    case user = 1
    /// Set by the cluster's operators, to limit what user policies and arguments request.
    case `operator` = 2
}

/// What a policy can apply to: RabbitMQ's `apply-to`.
package enum PolicyScope: String, Hashable, Sendable, CaseIterable {
    case all
    case queues
    case classicQueues = "classic_queues"
    case quorumQueues = "quorum_queues"
    case streams
    case exchanges
}

/// Settings for all queues and exchanges of a virtual host whose names match.
package struct PolicyRecord: Hashable, Sendable {
    package var kind: PolicyKind
    package var vhost: String
    /// Unique among those of the same kind and virtual host; at most 255 bytes.
    package var name: String
    /// A regular expression, searched for anywhere in the names.
    package var pattern: String
    package var scope: PolicyScope
    package var definition: TopologyArguments
    /// Of several matching policies, only the one with the highest priority applies.
    package var priority: Int64

    /// Does not validate. Code that accepts a policy from a user must check `problem`.
    package init(
        kind: PolicyKind, vhost: String, name: String, pattern: String, scope: PolicyScope = .all,
        definition: TopologyArguments, priority: Int64 = 0
    ) {
        self.kind = kind
        self.vhost = vhost
        self.name = name
        self.pattern = pattern
        self.scope = scope
        self.definition = definition
        self.priority = priority
    }
}

extension PolicyRecord {
    /// RabbitMQ's error text for an invalid policy; nil if it is valid. The state machine does not check this, so that
    /// releases that support different settings reach the same state.
    package var problem: String? { problemAllowingEmpty ?? (definition.isEmpty ? "no policy provided" : nil) }

    /// Like `problem`, but allows an empty definition, which serves to mask policies of lower priority.
    package var problemAllowingEmpty: String? {
        if name.isEmpty || name.utf8.count > TopologyLimit.name { return "a policy name must be 1 to 255 bytes long" }
        if pattern.utf8.count > TopologyLimit.text { return "pattern must not exceed \(TopologyLimit.text) bytes" }
        if !PermissionPattern.isValid(pattern) { return "pattern should be regular expression but is invalid" }
        let unknownFields = definition.fields.filter { field in
            if FederationPolicy.keys.contains(field.name) { return kind == .operator }
            guard let setting = PolicySetting.named(field.name) else { return true }
            return kind == .operator && !setting.isForOperators
        }
        if !unknownFields.isEmpty {
            let list = unknownFields.map { "{<<\"\($0.name)\">>,\($0.value.term)}" }.joined(separator: ",")
            return "[\(list)] are not recognised policy settings"
        }
        for field in definition.fields {
            if let problem = PolicySetting.named(field.name)?.problem(field.value) { return problem }
            if let problem = workQueueProblem(field.name, field.value) { return problem }
        }
        return federationProblem ?? delayProblem
    }

    /// The keys that an import keeps without validating them: unknown ones, those of federation, and invalid
    /// `WorkQueueKey`s and `DeduplicationKey`s, which an earlier release may have exported.
    package var unvalidatedSettings: [String] {
        definition.fields.filter { field in
            var parsedValue = field.value
            if case .string(let text) = field.value, let number = Int64(text) { parsedValue = .int(number) }
            return PolicySetting.named(field.name) == nil || workQueueProblem(field.name, parsedValue) != nil
        }.map(\.name)
    }

    private var delayProblem: String? {
        guard case .int(let minDelay)? = definition["delayed-retry-min"] else {
            guard case .string(let type)? = definition["delayed-retry-type"], type != "disabled" else { return nil }
            return "delayed-retry-min is required when delayed-retry-type is \(type)"
        }
        guard case .int(let maxDelay)? = definition["delayed-retry-max"], maxDelay < minDelay else { return nil }
        return "delayed-retry-max (\(maxDelay)) must not be smaller than delayed-retry-min (\(minDelay))"
    }
}
