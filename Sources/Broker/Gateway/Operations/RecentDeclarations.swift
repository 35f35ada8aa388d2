import Primitives
import Topology

/// The auto-delete exchanges and queues that a connection has just declared, and that nothing of its own keeps alive
/// yet.
///
/// A client that reconnects finds the objects of its former connection, and the clean-up after that connection can
/// delete them between any two of its requests. They are then declared again, as if the clean-up had come first.
struct RecentDeclarations {
    enum Item: Equatable {
        case exchange(ExchangeRecord)
        case queue(QueueDeclaration)
        /// A binding to one of the other items, which would be deleted with it.
        case binding(Binding)

        fileprivate var declared: (name: BindingDestination, resource: TopologyResource)? {
            switch self {
            case .exchange(let record): (.exchange(record.name), .exchange(record.name, vhost: record.vhost))
            case .queue(let record): (.queue(record.name), .queue(record.name, vhost: record.vhost))
            case .binding: nil
            }
        }

        fileprivate var binding: Binding? { if case .binding(let binding) = self { binding } else { nil } }
    }

    private static let lifetime = Interval.seconds(30)
    private static let limit = 256

    /// Each binding follows its source and its destination.
    private(set) var items: [Item] = []
    private var expiries: [BindingDestination: Instant] = [:]
    /// A clean-up can affect only objects that existed before, and those that are bound to them.
    private var hasFoundExisting = false

    /// The item that a refused request has missed, and the items that lead to it. Queues behind a missed exchange are
    /// left out, because they would never get a consumer.
    func items(missedBy refusal: Refusal) -> [Item] {
        guard hasFoundExisting,
            let missed = items.lazy.compactMap(\.declared).first(where: { Refusal.missing($0.resource) == refusal })
        else { return [] }
        var rest = self
        rest.forget(missed.name)
        return items.filter { !rest.items.contains($0) }
    }

    mutating func expire(now: Instant) {
        for (name, expiry) in expiries where expiry <= now { remove(name) }
    }

    mutating func declared(_ item: Item, existed: Bool, now: Instant) {
        hasFoundExisting = hasFoundExisting || existed
        if let name = item.declared?.name { expiries[name] = now + Self.lifetime }
        if let index = items.firstIndex(where: { $0.declared?.name == item.declared?.name }) {
            items[index] = item
        } else {
            append(item)
        }
    }

    mutating func bound(_ binding: Binding) {
        guard items.contains(where: { $0.declared?.name == binding.destination }) else {
            return forget(.exchange(binding.source))
        }
        if !items.contains(.binding(binding)) { append(.binding(binding)) }
    }

    mutating func unbound(_ binding: Binding) {
        items.removeAll { $0.binding == binding }
        forget(.exchange(binding.source))
    }

    mutating func deleted(exchange name: String) {
        items.removeAll { $0.binding?.source.hasSameBytes(as: name) == true }
        forget(.exchange(name))
    }

    /// Forgets an object that the connection now keeps alive or has deleted, and the exchanges that lead to it.
    mutating func forget(_ name: BindingDestination) {
        let sources = items.compactMap(\.binding).filter { $0.destination == name }.map(\.source)
        remove(name)
        for source in sources { forget(.exchange(source)) }
    }

    private mutating func remove(_ name: BindingDestination) {
        items.removeAll { $0.declared?.name == name || $0.binding?.destination == name }
        expiries[name] = nil
    }

    /// Beyond the limit all items are dropped, because a queue must not come back with only some of its bindings.
    private mutating func append(_ item: Item) {
        if items.count < Self.limit { items.append(item) } else { items = [] }
    }
}
