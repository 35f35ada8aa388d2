package import Topology

/// Where a metadata change may have added a route to a replicated queue. Such a change is a barrier (<doc:Leases>).
package struct NewRoute {
    /// Nil if any virtual host may be affected.
    private(set) var vhost: String?
    /// The exchange at which the route starts; nil if it may be any.
    private(set) var exchange: String?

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
        case .exchangeCreated(let record) where record.alternate != nil:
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

    /// Whether a command asks for such a route. It may exist already, without being in effect on all nodes.
    package static func isRequested(by command: TopologyCommand, in topology: Topology) -> Bool {
        switch command {
        case .bind(let binding): NewRoute(.bindingCreated(binding), in: topology) != nil
        case .declareExchange(let record): NewRoute(.exchangeCreated(record), in: topology) != nil
        case .putPolicy(let policy): NewRoute(.policySet(policy), in: topology) != nil
        case .deletePolicy(_, let vhost, _): mayUncoverAlternate(in: vhost, topology)
        case .ifUnchanged(_, let inner): isRequested(by: inner, in: topology)
        default: false
        }
    }

    /// Only one policy applies to an exchange, so changing or deleting it can put another into effect.
    private static func mayUncoverAlternate(in vhost: String, _ topology: Topology) -> Bool {
        topology.policies(.user, vhost: vhost).contains { $0.definition["alternate-exchange"] != nil }
    }
}
