import Primitives
import Topology

/// The exchanges that have gained a `NewRoute` while the event loop had no lease.
struct LateRoutes {
    private static let limit = 1_024

    /// The index of each exchange's last such route, by its virtual host and name.
    private var latest: [[Bytes]: LogIndex] = [:]
    /// The last one that may concern any exchange.
    private var anywhere = LogIndex.zero
    /// The answers since the last change of the topology.
    private var answers: [UnleasedRoute.Origin: Bool] = [:]
    /// The last change that may have removed such a route again, which would hide it from a second routing.
    private(set) var lastRemoval = LogIndex.zero

    mutating func note(_ changes: [TopologyChange], in topology: Topology, hasLease: Bool) {
        answers = [:]
        guard !hasLease || !latest.isEmpty || anywhere > .zero else { return }
        for change in changes {
            noteRemoval(by: change, in: topology)
            guard !hasLease, let route = NewRoute(change, in: topology) else { continue }
            guard let vhost = route.vhost else {
                anywhere = topology.lastApplied
                continue
            }
            record(topology.lastApplied, for: [Bytes(vhost)] + (route.exchange.map { [Bytes($0)] } ?? []))
        }
    }

    /// Whether a message from there can reach a route that is newer than its own.
    mutating func concern(_ origin: UnleasedRoute.Origin, in topology: Topology) -> Bool {
        let answer =
            answers[origin] ?? (last(from: origin.exchange, in: origin.vhost, topology) > origin.applied)
        answers[origin] = answer
        return answer
    }

    private func last(from exchange: Bytes, in vhost: Bytes, _ topology: Topology) -> LogIndex {
        let reached = topology.reachableExchanges(from: String(decoding: exchange), vhost: String(decoding: vhost))
        let names = [[vhost], [vhost, exchange]] + reached.keys.map { [vhost, $0] }
        return names.reduce(anywhere) { max($0, latest[$1] ?? .zero) }
    }

    private mutating func noteRemoval(by change: TopologyChange, in topology: Topology) {
        switch change {
        case .bindingDeleted(let binding) where NewRoute(.bindingCreated(binding), in: topology) != nil:
            let source = [Bytes(binding.vhost), Bytes(binding.source)]
            // The source keeps the late routes that it could reach through this binding.
            if case .exchange(let name) = binding.destination {
                record(last(from: Bytes(name), in: source[0], topology), for: source)
            }
            if latest[source] != nil { lastRemoval = topology.lastApplied }
        case .policySet, .policyCleared, .replaced: lastRemoval = topology.lastApplied
        default: break
        }
    }

    private mutating func record(_ index: LogIndex, for name: [Bytes]) {
        guard index > latest[name] ?? .zero else { return }
        if latest.count >= Self.limit { (latest, anywhere) = ([:], latest.values.reduce(anywhere, max)) }
        latest[name] = index
    }
}
