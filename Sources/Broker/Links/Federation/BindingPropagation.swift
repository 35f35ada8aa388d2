package import AMQP
import Gateway
package import Primitives
package import Topology

/// Keeps the bindings of a link's internal exchange on the upstream in sync with those of the downstream exchange.
///
/// Downstream bindings with the same key and arguments share one upstream binding. Changes are sent one at a time, so a
/// binding that is added and removed in the meantime costs no request.
package struct BindingPropagation {
    /// A binding on the upstream, before the link adds its own element to `x-bound-from`.
    package struct Key: Hashable {
        package var routingKey: Bytes
        package var arguments: TopologyArguments
    }

    package enum Change: Hashable {
        case bind(Key)
        case unbind(Key)
    }

    private let upstream: ClusterVhost
    private let maxHops: Int16
    private var bindings: Set<Binding> = []
    /// The number of downstream bindings that need each upstream binding; never 0.
    private var referenceCounts: [Key: Int] = [:]
    /// The upstream's bindings once it has applied the changes that `next` has returned.
    private var upstreamBindings: Set<Key> = []
    /// The keys to send again although they are in `upstreamBindings`.
    private var toResend: Set<Key> = []
    private var additions = Ring<Key>()
    private var removals = Ring<Key>()
    private var queuedAdditionKeys = Set<Key>()
    private var queuedRemovalKeys = Set<Key>()

    package init(to upstream: ClusterVhost, maxHops: Int16) {
        self.upstream = upstream
        self.maxHops = maxHops
    }

    /// How many more links a binding may cross, this one included. Bindings propagate in the opposite direction to
    /// messages, so the count is the tightest limit among the links so far. It is 0 for a binding that has come from
    /// the upstream.
    package func hops(of arguments: TopologyArguments) -> Int16 {
        guard case .list(let route)? = arguments[FederationFilter.bindingArgument],
            case .table(let last)? = route.first,
            case .int(let hops)? = last["hops"]
        else { return maxHops }
        if let cluster = upstream.cluster,
            route.contains(where: { $0.isFederationHop(cluster: .string(cluster), vhost: .string(upstream.vhost)) })
        {
            return 0
        }
        return Int16(min(max(hops, 1) - 1, Int64(maxHops)))
    }

    /// The arguments of an upstream binding.
    ///
    /// - Parameter origin: names the downstream exchange and the internal exchange, which keeps the bindings of
    ///   successive internal exchanges distinct on the brokers further upstream.
    package func arguments(of key: Key, from downstream: ClusterVhost, origin: String) -> FieldTable {
        var arguments = FieldTable(key.arguments)
        var thisHop = FieldTable(downstream.fields)
        thisHop["exchange"] = .string(origin)
        thisHop["hops"] = .int16(hops(of: key.arguments))
        let name = FederationFilter.bindingArgument
        let earlierHops: [FieldValue] = if case .array(let route)? = arguments[name] { route } else { [] }
        arguments[name] = .array([.table(thisHop)] + earlierHops)
        return arguments
    }

    /// Notes that a downstream binding exists or is gone. Repeating the call changes nothing.
    package mutating func set(_ binding: Binding, exists: Bool) {
        guard hops(of: binding.arguments) > 0 else { return }
        let key = Key(routingKey: binding.routingKey, arguments: binding.arguments)
        if exists {
            guard bindings.insert(binding).inserted else { return }
            referenceCounts[key, default: 0] += 1
            if queuedAdditionKeys.insert(key).inserted { additions.append(key) }
        } else if bindings.remove(binding) != nil {
            referenceCounts[key] = referenceCounts[key].flatMap { $0 > 1 ? $0 - 1 : nil }
            if upstreamBindings.contains(key), queuedRemovalKeys.insert(key).inserted { removals.append(key) }
        }
    }

    /// Records that the downstream has exactly these bindings.
    package mutating func setAll(_ current: [Binding]) {
        // The order of a set differs between runs, which the simulator must not depend on.
        let removedBindings = bindings.subtracting(current).map { (order: "\($0)", binding: $0) }.sorted {
            $0.order < $1.order
        }
        for binding in current { set(binding, exists: true) }
        for (_, binding) in removedBindings { set(binding, exists: false) }
    }

    /// Returns the next request for the upstream. Additions come first, so that replacing a binding leaves no gap.
    package mutating func next() -> Change? {
        while let key = additions.popFirst() {
            queuedAdditionKeys.remove(key)
            let mustResend = toResend.remove(key) != nil
            if referenceCounts[key] != nil, upstreamBindings.insert(key).inserted || mustResend { return .bind(key) }
        }
        while let key = removals.popFirst() {
            queuedRemovalKeys.remove(key)
            if referenceCounts[key] == nil, upstreamBindings.remove(key) != nil { return .unbind(key) }
        }
        return nil
    }

    /// Sends a downstream binding again, in case the upstream has lost it.
    package mutating func resend(_ binding: Binding) {
        let key = Key(routingKey: binding.routingKey, arguments: binding.arguments)
        toResend.insert(key)
        if queuedAdditionKeys.insert(key).inserted { additions.append(key) }
    }
}

struct BindingChanges {
    private struct Source: Hashable {
        var vhost: Bytes
        var exchange: Bytes
    }

    private var changes: [Source: [(binding: Binding, exists: Bool)]] = [:]
    /// A snapshot has replaced the metadata, so any binding may have changed.
    private(set) var needsFullResync = false

    mutating func note(_ change: TopologyChange) {
        switch change {
        case .bindingCreated(let binding): append(binding, exists: true)
        case .bindingDeleted(let binding): append(binding, exists: false)
        case .replaced: needsFullResync = true
        default: break
        }
    }

    private mutating func append(_ binding: Binding, exists: Bool) {
        changes[Source(vhost: Bytes(binding.vhost), exchange: Bytes(binding.source)), default: []]
            .append((binding, exists))
    }

    /// Oldest first.
    func of(exchange: String, vhost: String) -> [(binding: Binding, exists: Bool)] {
        changes.isEmpty ? [] : changes[Source(vhost: Bytes(vhost), exchange: Bytes(exchange))] ?? []
    }
}
