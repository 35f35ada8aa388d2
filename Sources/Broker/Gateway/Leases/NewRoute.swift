import Primitives
package import Topology

/// Identifies where a metadata change may have added a route to a replicated queue. Such a change is acknowledged only
/// after every node with a lease has applied it; see <doc:Leases>.
package struct NewRoute: Hashable {
    /// Nil if any virtual host may be affected.
    private(set) var vhost: String?
    /// The exchange at which the route starts; nil if it may be any.
    private(set) var exchange: String?
    // The destination and the routing key distinguish the bindings of one exchange.
    private var destination: BindingDestination?
    private var routingKey = Bytes()

    package init?(_ change: TopologyChange, in topology: Topology) {
        switch change {
        case .bindingCreated(let binding):
            // If a replicated queue has been deleted since, its deletion is the barrier.
            if case .queue(let name) = binding.destination,
                topology.queue(name, vhost: binding.vhost)?.isTransient ?? true
            {
                return nil
            }
            vhost = binding.vhost
            exchange = binding.source
            destination = binding.destination
            routingKey = binding.routingKey
        case .exchangeCreated(let record) where NewRoute.routesWithoutBindings(record, topology):
            vhost = record.vhost
            exchange = record.name
        case .policySet(let policy) where policy.definition["alternate-exchange"] != nil: vhost = policy.vhost
        case .policySet(let policy), .policyCleared(let policy):
            guard NewRoute.mayUncoverAlternate(in: policy.vhost, topology) else { return nil }
            vhost = policy.vhost
        case .replaced: break
        default: return nil
        }
    }

    /// The route that a command asks for. It may exist already, without being in effect on all nodes.
    package init?(requestedBy command: TopologyCommand, in topology: Topology) {
        switch command {
        case .bind(let binding): self.init(.bindingCreated(binding), in: topology)
        case .declareExchange(let record): self.init(.exchangeCreated(record), in: topology)
        case .putPolicy(let policy): self.init(.policySet(policy), in: topology)
        case .deletePolicy(_, let vhost, _) where NewRoute.mayUncoverAlternate(in: vhost, topology):
            self.init(vhost: vhost)
        case .ifUnchanged(_, let inner): self.init(requestedBy: inner, in: topology)
        default: return nil
        }
    }

    private init(vhost: String) { self.vhost = vhost }

    /// Whether the change is a metadata snapshot, which may have added any route.
    package var isAny: Bool { vhost == nil }

    /// Other exchanges may already name a new exchange as their alternate, so it is a route if it passes messages on.
    private static func routesWithoutBindings(_ exchange: ExchangeRecord, _ topology: Topology) -> Bool {
        topology.alternate(of: exchange) != nil || exchange.historyQueue != nil
    }

    /// Only one policy applies to an exchange, so changing or deleting it can put another into effect.
    private static func mayUncoverAlternate(in vhost: String, _ topology: Topology) -> Bool {
        topology.policies(.user, vhost: vhost).contains { $0.definition["alternate-exchange"] != nil }
    }
}
