package import Topology

/// A link that should run, derived from the metadata on every node. A link restarts when its plan changes.
package struct LinkPlan: Hashable, Sendable {
    package enum Definition: Hashable, Sendable {
        case shovel(ShovelDefinition)
        case federation(UpstreamDefinition)
    }

    package var id: LinkID
    package var token: UInt64
    package var isPaused: Bool
    var hasStarted: Bool
    let author: String
    package var definition: Definition

    init(_ id: LinkID, token: UInt64, of parameter: LinkParameter, _ definition: Definition) {
        self.id = id
        self.token = token
        self.definition = definition
        isPaused = parameter.isPaused
        hasStarted = parameter.hasStarted
        author = parameter.user
    }

    /// All links of the cluster, in a fixed order.
    package static func all(in topology: Topology) -> [LinkPlan] {
        let parameters = topology.linkParameters
        let shovels = parameters.filter { $0.component == .shovel }.compactMap { parameter -> LinkPlan? in
            guard let definition = ShovelDefinition(stored: parameter.value, vhost: parameter.vhost) else { return nil }
            return LinkPlan(
                LinkID(.shovel, vhost: parameter.vhost, name: parameter.name), token: parameter.token,
                of: parameter, .shovel(definition))
        }
        return shovels + FederationPlans.all(parameters, in: topology)
    }

    /// Whether a changed shovel takes its messages from somewhere else.
    func hasOtherSource(than other: LinkPlan) -> Bool {
        guard case (.shovel(let thisShovel), .shovel(let otherShovel)) = (definition, other.definition) else {
            return false
        }
        return thisShovel.source != otherShovel.source
    }

    /// The queue that a shovel keeps in another broker, where it may have `ShovelQueue.formerExpiry`.
    var remoteBuffer: (name: String, uris: [LinkURI])? {
        guard case .shovel(let shovel) = definition, hasStarted, shovel.sourceURIs.contains(where: { $0.host != nil })
        else { return nil }
        return ShovelBuffer(id, token: token, shovel).map { ($0.name, shovel.sourceURIs) }
    }

    func makeRole(_ context: LinkContext) -> any LinkRole {
        switch definition {
        case .shovel(let shovel): ShovelRole(id, token: token, shovel, context)
        case .federation(let upstream) where id.kind == .queue: QueueFederationRole(id, upstream, context)
        case .federation(let upstream): ExchangeFederationRole(id, upstream, context)
        }
    }

    /// A queue of this cluster that the link uses. The link is best placed at that queue's leader.
    func localQueue(in topology: Topology) -> QueueRecord? {
        switch definition {
        case .federation: return id.kind == .queue ? topology.queue(id.name, vhost: id.vhost) : nil
        case .shovel(let shovel):
            if let uri = shovel.sourceURIs.first, uri.host == nil, let name = shovel.source.queue {
                return topology.queue(name, vhost: uri.vhost ?? "/")
            }
            guard let uri = shovel.targetURIs.first, uri.host == nil, let name = shovel.target.queue else { return nil }
            return topology.queue(name, vhost: uri.vhost ?? "/")
        }
    }
}
