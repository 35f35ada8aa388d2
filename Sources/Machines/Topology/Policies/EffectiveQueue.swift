import HashTreeCollections
import Primitives

extension Topology {
    /// Merges a queue's arguments and policies into one table, keyed by the names that policies use (`message-ttl`,
    /// `max-length`, `dead-letter-exchange`, `single-active-consumer`, …).
    ///
    /// As in RabbitMQ, an argument overrides the policy, except that the smaller of two numeric limits applies and that
    /// the policy wins for `overflow` and `delayed-retry-type`. The operator policy is merged into the user policy
    /// first. A value may have the wrong type for its setting, and then has no effect. For a stream, policies override
    /// arguments. A `WorkQueueKey` is present only if it is valid and in effect, and has its standard spelling.
    ///
    /// The result may change with `TopologyChange.policySet`, `.policyCleared` and `TopologyChange.replaced`.
    package func effectiveArguments(of queue: QueueRecord) -> TopologyArguments {
        let userPolicy = self.policy(.user, of: queue)
        let operatorPolicy = self.policy(.operator, of: queue)
        let policy = PolicyRecord.merge(userPolicy, operatorPolicy)
        let isStream = queue.type == .stream
        let queueArguments = queue.arguments.fields.compactMap { field -> (String, TopologyValue)? in
            guard let name = PolicySetting.name(ofArgument: field.name) else { return nil }
            if name == "expires", case .int(let expiry) = field.value,
                ShovelQueue.isFormerExpiry(expiry, of: queue.name)
            {
                return nil
            }
            guard let value = policy[name], let setting = PolicySetting.named(name) else { return (name, field.value) }
            if name == "max-age", !value.isAge { return (name, field.value) }
            return (name, isStream ? value : setting.argumentMerging.merge(field.value, value))
        }
        // Policies may contain settings of RabbitMQ plugins, which must not be mistaken for arguments.
        let knownSettings = policy.fields.filter { PolicySetting.named($0.name) != nil }
        // For duplicate names, the first value wins.
        return TopologyArguments(queueArguments + knownSettings.map { ($0.name, $0.value) }).replacingWorkQueueKeys {
            guard !isStream else { return nil }
            return WorkQueueSettings(queue.arguments, prefix: "x-").merging(userPolicy).merging(operatorPolicy)
        }
    }

    /// Whether the queue was declared with the argument, or its virtual host has policies. This is a cheap test
    /// before `effectiveArguments`, for code that runs per message.
    package func maySet(_ argument: String, of queue: QueueRecord) -> Bool {
        queue.arguments[argument] != nil || policyCount(vhost: queue.vhost) > 0
    }

    /// The effective arguments that a queue would have once it is declared. Its placement is not considered.
    package func effectiveArguments(ofNew declaration: QueueDeclaration) -> TopologyArguments {
        effectiveArguments(of: QueueRecord(id: 0, declaration: declaration, createdAt: .zero))
    }

    /// The merged user and operator policies of a queue, without its arguments.
    package func effectivePolicy(of queue: QueueRecord) -> TopologyArguments {
        PolicyRecord.merge(policy(.user, of: queue), policy(.operator, of: queue))
    }

    /// The merged user and operator policies of an exchange, without its arguments.
    package func effectivePolicy(of exchange: ExchangeRecord) -> TopologyArguments {
        PolicyRecord.merge(policy(.user, of: exchange), policy(.operator, of: exchange))
    }

    /// The alternate exchange that an argument or a policy gives an exchange.
    package func alternate(of exchange: ExchangeRecord) -> String? {
        box.state.hosts[Bytes(exchange.vhost)]?.alternate(of: exchange)
    }

    package func policy(_ kind: PolicyKind, of queue: QueueRecord) -> PolicyRecord? {
        guard let table = policies(queue.vhost), !table.isEmpty else { return nil }
        return table.policy(kind, of: queue, prefersClassic: hasClassicDefaults(queue))
    }

    /// If a queue with classic defaults matches a policy for each type, returns both.
    package func competingPolicies(_ kind: PolicyKind, of queue: QueueRecord) -> (
        applied: PolicyRecord, ignored: PolicyRecord
    )? {
        guard hasClassicDefaults(queue), let applied = policy(kind, of: queue),
            let other = policies(queue.vhost)?.policy(kind, of: queue, prefersClassic: false),
            other.name != applied.name
        else { return nil }
        return (applied, other)
    }

    package func policy(_ kind: PolicyKind, of exchange: ExchangeRecord) -> PolicyRecord? {
        policies(exchange.vhost)?.policy(kind, ofExchange: exchange.name)
    }

    package func policy(_ kind: PolicyKind, _ name: String, vhost: String) -> PolicyRecord? {
        policies(vhost)?.find(kind, name)
    }

    /// The highest priority first, then by name; empty when there is no such virtual host.
    package func policies(_ kind: PolicyKind, vhost: String) -> [PolicyRecord] {
        policies(vhost)?.records.filter { $0.kind == kind } ?? []
    }

    package var allPolicies: Set<PolicyRecord> { Set(virtualHosts.flatMap { policies($0.name)?.records ?? [] }) }

    package func policyCount(vhost: String) -> Int { policies(vhost)?.count ?? 0 }

    private func policies(_ vhost: String) -> PolicyTable? { box.state.hosts[Bytes(vhost)]?.policies }
}

extension PolicyRecord {
    fileprivate static func merge(_ policy: PolicyRecord?, _ operatorPolicy: PolicyRecord?) -> TopologyArguments {
        guard let operatorPolicy else { return policy?.definition ?? [:] }
        guard let policy else { return operatorPolicy.definition }
        let merged = policy.definition.fields.map { field -> (String, TopologyValue) in
            guard let value = operatorPolicy.definition[field.name],
                let merging = PolicySetting.named(field.name)?.operatorPolicyMerging
            else { return (field.name, field.value) }
            return (field.name, merging.merge(field.value, value))
        }
        return TopologyArguments(merged + operatorPolicy.definition.fields.map { ($0.name, $0.value) })
            .replacingWorkQueueKeys { WorkQueueSettings(policy.definition).merging(operatorPolicy) }
    }
}

extension VirtualHost {
    /// The alternate exchange: the argument `alternate-exchange`, or else the policy's setting.
    func alternate(of exchange: ExchangeRecord) -> String? {
        if let argumentValue = exchange.alternate { return argumentValue }
        // A policymaker could otherwise read the events of other virtual hosts.
        guard !policies.isEmpty, !exchange.name.isEmpty, exchange.name != ExchangeRecord.eventsName,
            case .string(let name)? = policies.policy(.user, ofExchange: exchange.name)?
                .definition["alternate-exchange"]
        else { return nil }
        return name
    }
}
