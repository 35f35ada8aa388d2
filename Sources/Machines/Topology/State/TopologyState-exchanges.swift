import HashTreeCollections
import Primitives

extension TopologyState {
    mutating func declareExchange(
        _ record: ExchangeRecord, at time: WallTime, _ changes: inout [TopologyChange]
    ) -> TopologyOutcome {
        let vhost = Bytes(record.vhost)
        guard hosts[vhost] != nil else { return .notFound(.virtualHost(record.vhost)) }
        if let current = hosts[vhost]?.exchanges[Bytes(record.name)]?.record {
            if let difference = current.difference(from: record) { return .inequivalent(difference) }
            // Recreate the history queue in case an operator deleted it.
            ensureHistoryQueue(of: current, at: time, &changes)
            return .exchange(current, created: false)
        }
        hosts[vhost]?.add(record)
        changes.append(.exchangeCreated(record))
        ensureHistoryQueue(of: record, at: time, &changes)
        return .exchange(record, created: true)
    }

    func outcome(ofRepeating command: TopologyCommand) -> TopologyOutcome? {
        switch command {
        case .declareExchange(let record):
            guard let host = hosts[Bytes(record.vhost)], let current = host.exchanges[Bytes(record.name)]?.record,
                current.difference(from: record) == nil,
                current.historyQueue.map({ host.queues[Bytes($0)] != nil }) ?? true
            else { return nil }
            return .exchange(current, created: false)
        case .bind(let binding):
            guard case .done? = hosts[Bytes(binding.vhost)]?.outcomeIfUnchanged(to: binding, key: binding.key) else {
                return nil
            }
            return .done
        default: return nil
        }
    }

    mutating func deleteExchange(
        vhost: String, name: String, ifUnused: Bool, _ changes: inout [TopologyChange]
    ) -> TopologyOutcome {
        let host = Bytes(vhost)
        guard hosts[host] != nil else { return .notFound(.virtualHost(vhost)) }
        guard let isUnused = hosts[host]?.exchanges[Bytes(name)]?.outgoing.isEmpty else { return .done }
        // The caller refuses the other reserved names.
        guard !name.isEmpty else { return .invalid("the default exchange cannot be deleted") }
        if ifUnused && !isUnused { return .inUse(.exchange(name, vhost: vhost)) }
        hosts[host]?.removeExchanges([Bytes(name)], &changes)
        return .done
    }

    mutating func bind(_ binding: Binding, _ changes: inout [TopologyChange]) -> TopologyOutcome {
        let vhost = Bytes(binding.vhost)
        guard hosts[vhost] != nil else { return .notFound(.virtualHost(binding.vhost)) }
        let key = binding.key
        // Query the host in place: holding a copy during the mutation would trigger a full copy-on-write.
        if let answer = hosts[vhost]?.outcomeIfUnchanged(to: binding, key: key) { return answer }
        hosts[vhost]?.add(binding, key: key)
        changes.append(.bindingCreated(binding))
        return .done
    }

    mutating func unbind(_ binding: Binding, _ changes: inout [TopologyChange]) -> TopologyOutcome {
        let vhost = Bytes(binding.vhost)
        guard hosts[vhost] != nil else { return .notFound(.virtualHost(binding.vhost)) }
        hosts[vhost]?.unbind(binding.key, source: Bytes(binding.source), &changes)
        return .done
    }
}

extension VirtualHost {
    /// The outcome of a bind that changes nothing; nil when the binding is to be added.
    fileprivate func outcomeIfUnchanged(to binding: Binding, key: Bytes) -> TopologyOutcome? {
        guard !binding.source.isEmpty else {
            return .invalid("the default exchange binds every queue by its name, and its bindings cannot be changed")
        }
        guard let source = exchanges[Bytes(binding.source)] else {
            return .notFound(.exchange(binding.source, vhost: binding.vhost))
        }
        if let missing = missing(binding.destination) { return .notFound(missing) }
        if case .queue(QueueRecord.delayQueueName) = binding.destination {
            return .invalid("the delay queue cannot be bound to")
        }
        if case .exchange("") = binding.destination { return .invalid("the default exchange cannot be bound to") }
        if let problem = source.record.routingType.problem(binding) ?? localRandomProblem(binding, source.record) {
            return .invalid(problem)
        }
        return source.outgoing[key] == nil ? nil : .done
    }

    /// As in RabbitMQ, `x-local-random` rejects bindings to exchanges and to queues declared as quorum queues.
    private func localRandomProblem(_ binding: Binding, _ source: ExchangeRecord) -> String? {
        guard source.routingType == .localRandom else { return nil }
        guard case .queue(let name) = binding.destination else { return "Destination not found" }
        guard queues[Bytes(name)]?.record.arguments["x-queue-type"] == .string("quorum") else { return nil }
        return "Queue type rabbit_quorum_queue not valid for this exchange type"
    }

    func missing(_ destination: BindingDestination) -> TopologyResource? {
        switch destination {
        case .queue(let name): queues[Bytes(name)] == nil ? .queue(name, vhost: record.name) : nil
        case .exchange(let name): exchanges[Bytes(name)] == nil ? .exchange(name, vhost: record.name) : nil
        }
    }
}

extension ExchangeType {
    /// RabbitMQ's error text if this exchange type rejects the binding; nil if it is valid.
    fileprivate func problem(_ binding: Binding) -> String? {
        switch self {
        case .headers:
            guard HeadersRule(binding.arguments) == nil, let rule = binding.arguments["x-match"] else { return nil }
            let expected = "expected all, any, all-with-x, or any-with-x"
            if case .string = rule { return "Invalid x-match field value \(rule.term); \(expected)" }
            return "Invalid x-match field type \(rule.typeName) (value \(rule.term)); expected longstr"
        case .consistentHash:
            let key = String(decoding: binding.routingKey)
            guard let weight = Int(key) else { return "The binding key must be an integer: <<\"\(key)\">>" }
            if weight < 1 { return "The binding key must be greater than 0" }
            let limit = SingleChoiceTable.weightLimit
            return weight > limit ? "The binding key must not exceed \(limit)" : nil
        case .localRandom:
            let key = String(decoding: binding.routingKey)
            return key.isEmpty ? nil : "Non empty binding '\(key)' key not permitted"
        case .direct, .fanout, .topic, .modulusHash, .random, .recentHistory, .delayedMessage, .federationUpstream:
            return nil
        }
    }
}
