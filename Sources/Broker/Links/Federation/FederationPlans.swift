import Primitives
import Topology

/// Computes the federation links of a cluster: one for each federated exchange or queue and each of its upstreams.
struct FederationPlans {
    private struct Upstream {
        var parameter: LinkParameter
        var definition: UpstreamDefinition
    }

    private let vhost: String
    private let topology: Topology
    /// Sorted by name.
    private var upstreams: [Upstream] = []
    /// The upstreams of each policy that federates, by the policy's name.
    private var upstreamsOfPolicies: [Bytes: [Upstream]] = [:]
    private var plans: [LinkPlan] = []
    private var ids: Set<LinkID> = []

    /// Returns all federation links. A virtual host's exchanges or queues are scanned only if a policy there names an
    /// upstream that exists.
    ///
    /// - Parameter parameters: sorted by virtual host and name.
    static func all(_ parameters: [LinkParameter], in topology: Topology) -> [LinkPlan] {
        let parametersByVhost = Dictionary(grouping: parameters.filter { $0.component == .upstream }) {
            Bytes($0.vhost)
        }
        return parametersByVhost.values.sorted { $0[0].vhost.utf8.lexicographicallyPrecedes($1[0].vhost.utf8) }
            .flatMap { FederationPlans($0, in: topology).plans }
    }

    static func areAffected(by change: TopologyChange, in topology: Topology) -> Bool {
        switch change {
        // `LinkStateSweeper` finds out whether a changed parameter is a definition.
        case .bindingCreated, .bindingDeleted, .linksChanged, .queueMembersChanged, .queueLeft: false
        case .queueCreated(let queue), .queueDeleted(let queue):
            isFederable(queue) && topology.policy(.user, of: queue)?.federation != nil
        case .exchangeCreated(let exchange), .exchangeDeleted(let exchange):
            isFederable(exchange) && topology.policy(.user, of: exchange)?.federation != nil
        default: true
        }
    }

    private static func isFederable(_ exchange: ExchangeRecord) -> Bool {
        !exchange.name.isEmpty && !exchange.isInternal
    }

    private static func isFederable(_ queue: QueueRecord) -> Bool {
        queue.type != .stream && !queue.isExclusive && queue.arguments[FederationNames.purposeArgument] == nil
    }

    /// - Parameter parameters: the upstreams of one virtual host; not empty.
    private init(_ parameters: [LinkParameter], in topology: Topology) {
        vhost = parameters[0].vhost
        self.topology = topology
        upstreams = parameters.compactMap { parameter in
            (try? UpstreamDefinition(parameter.value)).map { Upstream(parameter: parameter, definition: $0) }
        }
        var scopes: Set<PolicyScope> = []
        for policy in topology.policies(.user, vhost: vhost) {
            guard let federation = policy.federation else { continue }
            let policyUpstreams = resolve(federation)
            upstreamsOfPolicies[Bytes(policy.name)] = policyUpstreams
            if !policyUpstreams.isEmpty { scopes.insert(policy.scope) }
        }
        if !scopes.isDisjoint(with: [.all, .exchanges]) {
            for exchange in topology.exchanges(vhost: vhost) where Self.isFederable(exchange) {
                addLinks(.exchange, exchange.name, policy: topology.policy(.user, of: exchange))
            }
        }
        if !scopes.isSubset(of: [.exchanges, .streams]) {
            for queue in topology.queues(vhost: vhost) where Self.isFederable(queue) {
                addLinks(.queue, queue.name, policy: topology.policy(.user, of: queue))
            }
        }
    }

    private func resolve(_ federation: FederationPolicy) -> [Upstream] {
        func upstreamNamed(_ name: String) -> Upstream? { upstreams.first { $0.parameter.name.hasSameBytes(as: name) } }
        switch federation {
        case .upstream(let name): return upstreamNamed(name).map { [$0] } ?? []
        case .pattern(let pattern):
            return FederationPolicy.names(upstreams.map(\.parameter.name), matching: pattern).compactMap(upstreamNamed)
        case .set("all"): return upstreams
        case .set(let name):
            guard let setParameter = topology.linkParameter(.upstreamSet, vhost: vhost, name: name),
                let set = try? UpstreamSet(setParameter.value)
            else { return [] }
            return set.members.compactMap { member in
                upstreamNamed(member.upstream).map {
                    Upstream(parameter: $0.parameter, definition: member.applied(to: $0.definition))
                }
            }
        }
    }

    private mutating func addLinks(_ kind: LinkID.Kind, _ name: String, policy: PolicyRecord?) {
        guard let policy, let policyUpstreams = upstreamsOfPolicies[Bytes(policy.name)] else { return }
        for upstream in policyUpstreams {
            let definition = upstream.definition
            var id = LinkID(kind, vhost: vhost, name: name, upstream: upstream.parameter.name)
            id.source = (kind == .exchange ? definition.exchange : definition.queue) ?? name
            guard ids.insert(id).inserted else { continue }
            var writer = ByteWriter()
            writer.write(upstream.parameter.token)
            for part in [kind.rawValue, name, id.source] { writer.writeLengthPrefixed(part) }
            let token = writer.withUnsafeBytes { StableHash.hash($0) }
            plans.append(LinkPlan(id, token: token, of: upstream.parameter, .federation(definition)))
        }
    }
}

extension LinkOptions {
    /// The options of a federation link, whose target is always the virtual host of its definition.
    init(_ id: LinkID, _ upstream: UpstreamDefinition) {
        var uris = upstream.uris
        for index in uris.indices where uris[index].vhost == nil { uris[index].vhost = id.vhost }
        let path = id.vhost.split(separator: "/", omittingEmptySubsequences: false).joined(separator: "%2F")
        self.init(sourceURIs: uris, targetURIs: [LinkURI(host: nil, vhost: id.vhost, redacted: "amqp:///" + path)])
        prefetch = upstream.prefetch
        reconnectDelay = upstream.reconnectDelay
        hasSingleTarget = id.kind == .queue
    }
}
