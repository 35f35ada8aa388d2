/// Whose policy it is. A queue or exchange has at most one of each kind.
package enum PolicyKind: UInt8, Hashable, Sendable, CaseIterable {
    /// Of those who use the virtual host.
    case user = 1
    /// Of those who run the cluster: it limits what the other one and the arguments ask for.
    case `operator` = 2
}

/// What a policy can apply to: RabbitMQ's `apply-to`.
package enum PolicyScope: String, Hashable, Sendable, CaseIterable {
    /// Queues and exchanges.
    case all
    /// Queues of all types.
    case queues
    /// By type.
    case classicQueues = "classic_queues"
    /// By type.
    case quorumQueues = "quorum_queues"
    /// By type.
    case streams
    /// Exchanges of all types.
    case exchanges
}

/// Settings for all queues and exchanges of a virtual host whose names match.
package struct PolicyRecord: Hashable, Sendable {
    /// Whose it is.
    package var kind: PolicyKind
    /// The virtual host it is in.
    package var vhost: String
    /// Unique among those of the same kind and virtual host; at most 255 bytes.
    package var name: String
    /// A regular expression, searched for anywhere in the names.
    package var pattern: String
    /// What it can apply to.
    package var scope: PolicyScope
    /// By the names of `PolicySetting`.
    package var definition: TopologyArguments
    /// Where several match, the one of highest priority applies, and no other.
    package var priority: Int64

    /// Collects the parts. Whoever takes them from a user asks for the `problem`.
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
    /// Why RabbitMQ would refuse it, in its words; nil for a good one. The topology takes what is proposed, so that
    /// versions which know other settings agree.
    package var problem: String? { problemOfWords ?? (definition.isEmpty ? "no policy provided" : nil) }

    /// The same for one that may say nothing: it keeps policies of lower priority away from what it matches.
    package var problemOfWords: String? {
        if name.isEmpty || name.utf8.count > TopologyLimit.name { return "a policy name must be 1 to 255 bytes long" }
        if pattern.utf8.count > TopologyLimit.text { return "pattern must not exceed \(TopologyLimit.text) bytes" }
        if !PermissionPattern.isValid(pattern) { return "pattern should be regular expression but is invalid" }
        let unknown = definition.fields.filter { field in
            if FederationPolicy.keys.contains(field.name) { return kind == .operator }
            guard let setting = PolicySetting.named(field.name) else { return true }
            return kind == .operator && !setting.isForOperators
        }
        if !unknown.isEmpty {
            let list = unknown.map { "{<<\"\($0.name)\">>,\($0.value.term)}" }.joined(separator: ",")
            return "[\(list)] are not recognised policy settings"
        }
        for field in definition.fields {
            if let problem = PolicySetting.named(field.name)?.problem(field.value) { return problem }
        }
        return federationProblem ?? delayProblem
    }

    /// The keys that an import keeps without validating them: unknown ones, and those of federation.
    package var strangeSettings: [String] {
        definition.fields.map(\.name).filter { PolicySetting.named($0) == nil }
    }

    private var delayProblem: String? {
        guard case .int(let least)? = definition["delayed-retry-min"] else {
            guard case .string(let type)? = definition["delayed-retry-type"], type != "disabled" else { return nil }
            return "delayed-retry-min is required when delayed-retry-type is \(type)"
        }
        guard case .int(let most)? = definition["delayed-retry-max"], most < least else { return nil }
        return "delayed-retry-max (\(most)) must not be smaller than delayed-retry-min (\(least))"
    }
}
