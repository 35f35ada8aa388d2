package import AMQP
import Primitives
package import Topology

package struct ExchangeRequest: Sendable {
    var name: String
    var type: String
    var durable: Bool
    var autoDelete: Bool
    var isInternal: Bool
    var arguments: FieldTable

    package init(
        _ name: String, type: String, durable: Bool, autoDelete: Bool, isInternal: Bool, arguments: FieldTable
    ) {
        self.name = name
        self.type = type
        self.durable = durable
        self.autoDelete = autoDelete
        self.isInternal = isInternal
        self.arguments = arguments
    }
}

extension Operations {
    // MARK: Exchanges

    package func findExchange(_ name: String, _ answer: @escaping Answer<Void>) {
        attempt(answer) { () throws(Refusal) in
            let name = try checkedName(exchange: name)
            try access.checkAny(name, .exchange(name, vhost: vhost))
            guard topology.exchange(name, vhost: vhost) != nil else { throw .missing(.exchange(name, vhost: vhost)) }
            answer(.success(()))
        }
    }

    package func declare(_ request: ExchangeRequest, _ answer: @escaping Answer<Void>) {
        attempt(answer) { () throws(Refusal) in
            guard let type = ExchangeType(rawValue: request.type) else {
                throw .invalid("unknown exchange type '\(request.type)'")
            }
            let name = try checkedName(exchange: request.name)
            try access.check(.configure, exchange: name)
            let existing = topology.exchange(name, vhost: vhost)
            if existing == nil { try Operations.checkNotReserved("exchange", name) }
            let record = ExchangeRecord(
                vhost: vhost, name: name, type: type, durable: request.durable, autoDelete: request.autoDelete,
                isInternal: request.isInternal, arguments: TopologyArguments(request.arguments), user: access.user)
            if let problem = record.problem { throw .invalid(problem) }
            do throws(Refusal) {
                try checkAlternate(of: name, request.arguments)
            } catch {
                // Redeclaring an exchange creates nothing, so it needs no permission for the alternate exchange.
                guard case .forbidden = error, let existing else { throw error }
                try requireCurrentMetadata()
                if let difference = existing.difference(from: record) { throw .conflict(difference.description) }
                return answer(.success(()))
            }
            propose(.declareExchange(record), answer, restart: { declare(request, answer) }) {
                if record.autoDelete {
                    updateRecentDeclarations {
                        $0.declared(.exchange(record), existed: existing != nil, now: gateway.now)
                    }
                }
                answer(.success(()))
            }
        }
    }

    private func checkAlternate(of name: String, _ arguments: FieldTable) throws(Refusal) {
        guard let value = arguments["alternate-exchange"] else { return }
        let alternate = try value.exchangeName(for: "alternate-exchange", in: .exchange(name, vhost: vhost))
        try access.check(.read, exchange: name)
        try access.check(.write, exchange: alternate)
    }

    package func deleteExchange(_ name: String, ifUnused: Bool, _ answer: @escaping Answer<Void>) {
        attempt(answer) { () throws(Refusal) in
            let name = try checkedName(exchange: name)
            guard !ExchangeRecord.isReserved(name) else {
                throw .reserved("deletion of system \(TopologyResource.exchange(name, vhost: vhost)) not allowed")
            }
            try access.check(.configure, exchange: name)
            updateRecentDeclarations { $0.deleted(exchange: name) }
            propose(.deleteExchange(vhost: vhost, name: name, ifUnused: ifUnused), answer) { answer(.success(())) }
        }
    }

    /// Normalizes an exchange name. Rejects the default exchange, which cannot be declared, bound or deleted.
    private func checkedName(exchange name: String) throws(Refusal) -> String {
        let name = access.normalizedName(exchange: name)
        guard !name.isEmpty else { throw .reserved("operation not permitted on the default exchange") }
        return name
    }

    // MARK: Bindings

    /// Creates a binding. A new binding to a recent-history exchange is answered after the history is replayed.
    package func bind(_ binding: Binding, _ answer: @escaping Answer<Void>) {
        redeclaringIfMissing(answer) { bindOnce(binding, $0) }
    }

    /// - Parameter owesHistory: whether an earlier attempt may have created the binding without replaying the history.
    func bindOnce(_ requestedBinding: Binding, owesHistory: Bool = false, _ answer: @escaping Answer<Void>) {
        attempt(answer) { () throws(Refusal) in
            let binding = try authorizedBinding(requestedBinding)
            try access.checkEvents(of: binding)
            if let problem = binding.arguments.problem { throw .invalid(problem) }
            let exchange = topology.exchange(binding.source, vhost: vhost)
            let hasHistory =
                exchange?.historyQueue != nil
                && (owesHistory || !topology.bindings(source: binding.source, vhost: vhost).contains(binding))
            propose(.bind(binding), answer, restart: { bindOnce(requestedBinding, owesHistory: hasHistory, answer) }) {
                updateRecentDeclarations { $0.bound(binding) }
                guard hasHistory, let exchange else { return answer(.success(())) }
                RecentHistoryReplay(gateway: gateway, exchange: exchange, destination: binding.destination).run {
                    answer(.success(()))
                }
            }
        }
    }

    package func unbind(_ requestedBinding: Binding, _ answer: @escaping Answer<Void>) {
        attempt(answer) { () throws(Refusal) in
            let binding = try authorizedBinding(requestedBinding)
            updateRecentDeclarations { $0.unbound(binding) }
            propose(.unbind(binding), answer) { answer(.success(())) }
        }
    }

    /// Checks the permissions to bind or unbind, and returns the binding with this virtual host and normalized names.
    private func authorizedBinding(_ requestedBinding: Binding) throws(Refusal) -> Binding {
        var binding = requestedBinding
        binding.vhost = vhost
        binding.source = try checkedName(exchange: requestedBinding.source)
        switch requestedBinding.destination {
        case .queue(let name):
            let name = access.normalizedName(queue: name)
            guard ReplyAddress(name: name) == nil else {
                throw .reserved("cannot bind or unbind to a volatile (direct reply-to) queue")
            }
            try access.check(.write, queue: name)
            try access.check(.read, exchange: binding.source)
            if let record = topology.queue(name, vhost: vhost) { try access.checkExclusive(record) }
            binding.destination = .queue(name)
        case .exchange(let name):
            let name = try checkedName(exchange: name)
            try access.check(.write, exchange: name)
            try access.check(.read, exchange: binding.source)
            binding.destination = .exchange(name)
        }
        // The topic permission check needs the exchange's record, so an unknown exchange requires a metadata check.
        let source = topology.exchange(binding.source, vhost: vhost)
        if source == nil { try requireCurrentMetadata() }
        try access.check(.read, key: String(decoding: binding.routingKey), of: source)
        return binding
    }
}
