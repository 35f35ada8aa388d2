import AMQP10
import Primitives
import Topology

/// The running shovels that consume from queues of this cluster, and where they send the messages.
final class LocalShovels {
    /// The exchange and the routing key of a message.
    struct Route: Hashable {
        var exchange: Bytes
        var key: Bytes
    }

    /// How a shovel with a target in this cluster republishes a message.
    struct Hop: Hashable {
        var vhost: String
        /// Nil if the message keeps its own exchange or key.
        var exchange: Bytes?
        var key: Bytes?
        /// Whether the target queue stores the message with the route that it had before.
        var keepsRouting = false

        func route(ofMessageWith originalRoute: Route) -> Route {
            Route(exchange: exchange ?? originalRoute.exchange, key: key ?? originalRoute.key)
        }
    }

    /// `hop` is nil for a shovel that takes messages out of the cluster, or that ends by itself.
    private let shovels: [(vhost: String, queue: String, hop: Hop?)]
    private var hops: [GroupID: Set<Hop?>] = [:]
    private var resolvedAt: LogIndex?

    init(_ plans: [LinkPlan] = []) {
        shovels = plans.compactMap { plan in
            guard case .shovel(let shovel) = plan.definition, !plan.isPaused, let uri = shovel.sourceURIs.first,
                uri.host == nil,
                let queue = shovel.source.queue ?? ShovelBuffer(plan.id, token: plan.token, shovel)?.name
            else { return nil }
            return (uri.vhost ?? "/", queue, Hop(shovel))
        }
    }

    /// Where the shovels of a queue send its messages; nil if it has none, or if they differ.
    func hop(from queue: GroupID, in topology: Topology) -> Hop? {
        if resolvedAt != topology.lastApplied {
            hops = [:]
            resolvedAt = topology.lastApplied
            for (vhost, name, hop) in shovels {
                if let group = topology.queue(name, vhost: vhost)?.group { hops[group, default: []].insert(hop) }
            }
        }
        guard let queueHops = hops[queue], queueHops.count == 1 else { return nil }
        return queueHops.first ?? nil
    }
}

extension LocalShovels.Hop {
    fileprivate init?(_ shovel: ShovelDefinition) {
        guard let uri = shovel.targetURIs.first, uri.host == nil, shovel.deleteAfter == .never else { return nil }
        self.init(vhost: uri.vhost ?? "/", keepsRouting: shovel.keepsRouting)
        switch shovel.target {
        case .queue(let name): (exchange, key) = (Bytes(), Bytes(name))
        case .exchange(let name, let routingKey):
            (exchange, key) = (name.map { Bytes($0) }, routingKey.map { Bytes($0) })
        case .address(let address):
            guard let route = AMQP10Address.route(of: address), let routingKey = route.key else { return nil }
            (exchange, key) = (Bytes(route.exchange), Bytes(routingKey))
        }
    }
}
