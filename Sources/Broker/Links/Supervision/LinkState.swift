import Gateway
import Primitives
import Topology

/// A hidden global parameter in which a link keeps state for the next node that runs it.
struct LinkState {
    private static let prefix = "internal_link_state_"

    let key: String

    /// The position of a shovel in its stream. A shovel that is deleted and created again has another token.
    init(shovel token: UInt64) { key = LinkState.prefix + String(token, radix: 16) }

    /// What an exchange link has declared on its upstream, which can outlive the upstream's definition.
    init(exchangeLink id: LinkID) {
        let name = Bytes([id.vhost, id.name, id.upstream, id.source].joined(separator: "\0"))
        key = LinkState.prefix + "x" + String(name.withUnsafeBytes { StableHash.hash($0) }, radix: 16)
    }

    static func isState(_ name: String) -> Bool { name.utf8.starts(with: prefix.utf8) }

    func value(in topology: Topology) -> TopologyValue? { topology.parameter(key)?.value }

    /// Stores a value by compare-and-swap against this node's metadata. `done` gets whether it is known to be stored.
    func store(_ value: TopologyValue?, on node: any BrokerNode, done: @escaping (Bool) -> Void) {
        let expectedValue = TopologyPrecondition.parameter(name: key, self.value(in: node.topology))
        node.propose(.ifUnchanged(expectedValue, .setParameter(name: key, value))) { done((try? $0.get()) == .done) }
    }
}

extension LinkState {
    static func obsolete(in topology: Topology, plans: [LinkPlan]) -> [LinkState] {
        let storedStates = topology.parameters.filter { isState($0.name) }
        guard !storedStates.isEmpty else { return [] }
        // A shovel's state must also match its source.
        var shovels: [String: ShovelDefinition] = [:]
        var exchanges: Set<String> = []
        for plan in plans {
            if case .shovel(let shovel) = plan.definition { shovels[LinkState(shovel: plan.token).key] = shovel }
            if plan.id.kind == .exchange { exchanges.insert(LinkState(exchangeLink: plan.id).key) }
        }
        return storedStates.filter { state in
            if let position = StreamPosition(state.value) {
                return shovels[state.name].flatMap { StreamSource($0) }?.digest != position.source
            }
            guard let names = UpstreamNames(state.value) else { return false }
            return !exchanges.contains(state.name) && !names.keepsQueue
        }.map { LinkState(key: $0.name) }
    }

    private init(key: String) { self.key = key }
}
