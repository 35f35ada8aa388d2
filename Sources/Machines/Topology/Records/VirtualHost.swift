import HashTreeCollections
import Primitives

/// The exchanges, queues and bindings of one virtual host. Names are keyed by their bytes, because Swift treats
/// canonically equivalent strings as equal and AMQP does not.
struct VirtualHost: Sendable {
    struct Exchange: Sendable {
        let record: ExchangeRecord
        /// The bindings from this exchange, by `Binding.key`.
        var outgoing: TreeDictionary<Bytes, Binding> = [:]
        /// The source of each binding to this exchange, by `Binding.key`.
        var incoming: TreeDictionary<Bytes, Bytes> = [:]
    }

    struct Queue: Sendable {
        var record: QueueRecord
        /// The source of each binding to this queue, by `Binding.key`.
        var incoming: TreeDictionary<Bytes, Bytes> = [:]
    }

    /// The queues with these arguments share their storage.
    private static let commonArguments: TopologyArguments = ["x-queue-type": .string("quorum")]

    var record: VirtualHostRecord
    /// The name, whose storage the keys of all queues share.
    private let key: Bytes
    var policies = PolicyTable()
    var limits = UsageLimits()
    private(set) var exchanges: TreeDictionary<Bytes, Exchange> = [:]
    private(set) var queues: TreeDictionary<Bytes, Queue> = [:]

    init(_ record: VirtualHostRecord) {
        self.record = record
        key = Bytes(record.name)
        for exchange in ExchangeRecord.predeclared(in: record.name) { add(exchange) }
    }
}

// MARK: - Sorted views

extension VirtualHost {
    var sortedExchanges: [Exchange] { sorted(exchanges) }
    var sortedQueues: [Queue] { sorted(queues) }
    var sortedBindings: [Binding] { sortedExchanges.flatMap { sorted($0.outgoing) } }

    func bindings(source: Bytes) -> [Binding] { exchanges[source].map { sorted($0.outgoing) } ?? [] }

    func bindings(destination: BindingDestination) -> [Binding] {
        incoming(destination).compactMap { key, source in exchanges[source]?.outgoing[key] }
    }

    /// Keys and sources of the bindings to `destination`, in canonical order.
    private func incoming(_ destination: BindingDestination) -> [(key: Bytes, source: Bytes)] {
        let all: TreeDictionary<Bytes, Bytes>? =
            switch destination {
            case .queue(let name): queues[Bytes(name)]?.incoming
            case .exchange(let name): exchanges[Bytes(name)]?.incoming
            }
        return (all ?? [:]).sorted { $0.key.precedes($1.key) }.map { ($0.key, $0.value) }
    }
}

/// The values of a dictionary in the order of their keys.
func sorted<Value>(_ dictionary: some Collection<(key: Bytes, value: Value)>) -> [Value] {
    dictionary.sorted { $0.key.precedes($1.key) }.map(\.value)
}

// MARK: - Elementary changes

extension VirtualHost {
    mutating func add(_ record: ExchangeRecord) {
        invariant(exchanges[Bytes(record.name)] == nil, "replacing an exchange would drop its bindings")
        exchanges[Bytes(record.name)] = Exchange(record: record)
    }

    mutating func add(_ record: QueueRecord) -> TopologyState.QueueKey {
        var record = record
        if record.arguments == VirtualHost.commonArguments {
            record.declaration.arguments = VirtualHost.commonArguments
        }
        let name = Bytes(record.name)
        invariant(queues[name] == nil, "replacing a queue would drop its bindings")
        queues[name] = Queue(record: record)
        return TopologyState.QueueKey(vhost: key, name: name)
    }

    /// The queue must exist.
    mutating func update(_ record: QueueRecord) { queues[Bytes(record.name)]?.record = record }

    /// The source and destination must exist, and the binding must not.
    mutating func add(_ binding: Binding, key: Bytes) {
        let source = Bytes(binding.source)
        invariant(exchanges[source] != nil && missing(binding.destination) == nil, "both ends of a binding exist")
        exchanges[source]?.outgoing[key] = binding
        switch binding.destination {
        case .queue(let name): queues[Bytes(name)]?.incoming[key] = source
        case .exchange(let name): exchanges[Bytes(name)]?.incoming[key] = source
        }
    }

    mutating func remove(binding key: Bytes, source: Bytes) -> Binding? {
        guard let binding = exchanges[source]?.outgoing.removeValue(forKey: key) else { return nil }
        switch binding.destination {
        case .queue(let name): queues[Bytes(name)]?.incoming[key] = nil
        case .exchange(let name): exchanges[Bytes(name)]?.incoming[key] = nil
        }
        return binding
    }
}

// MARK: - Cascading deletion

extension VirtualHost {
    /// Removes a binding, and also its source exchange if that is auto-delete and has no outgoing bindings left.
    mutating func unbind(_ key: Bytes, source: Bytes, _ changes: inout [TopologyChange]) {
        var unusedExchanges: [Bytes] = []
        removeBinding(key, source: source, &changes, &unusedExchanges)
        removeExchanges(unusedExchanges, &changes)
    }

    /// Removes a queue with the bindings to it. Returns the record; nil when there is none.
    mutating func removeQueue(_ name: Bytes, _ changes: inout [TopologyChange]) -> QueueRecord? {
        guard let queue = queues[name] else { return nil }
        var unusedExchanges: [Bytes] = []
        for (key, source) in incoming(.queue(queue.record.name)) {
            removeBinding(key, source: source, &changes, &unusedExchanges)
        }
        queues[name] = nil
        changes.append(.queueDeleted(queue.record))
        removeExchanges(unusedExchanges, &changes)
        return queue.record
    }

    /// Removes exchanges with the bindings from and to them, and the auto-delete exchanges that lose their last binding
    /// as a result. It uses a worklist, not recursion, because a client may chain any number of exchanges.
    mutating func removeExchanges(_ names: [Bytes], _ changes: inout [TopologyChange]) {
        var pending = names
        var cursor = 0
        while cursor < pending.count {
            let name = pending[cursor]
            cursor += 1
            guard let exchange = exchanges[name] else { continue }
            var unusedExchanges: [Bytes] = []
            for key in exchange.outgoing.keys.sorted(by: { $0.precedes($1) }) {
                removeBinding(key, source: name, &changes, &unusedExchanges)
            }
            for (key, source) in incoming(.exchange(exchange.record.name)) {
                removeBinding(key, source: source, &changes, &unusedExchanges)
            }
            exchanges[name] = nil
            changes.append(.exchangeDeleted(exchange.record))
            pending.append(contentsOf: unusedExchanges)
        }
    }

    private mutating func removeBinding(
        _ key: Bytes, source: Bytes, _ changes: inout [TopologyChange], _ unusedExchanges: inout [Bytes]
    ) {
        guard let binding = remove(binding: key, source: source) else { return }
        changes.append(.bindingDeleted(binding))
        if let exchange = exchanges[source], exchange.record.autoDelete, exchange.outgoing.isEmpty {
            unusedExchanges.append(source)
        }
    }
}
