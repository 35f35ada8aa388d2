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

    mutating func note(_ changes: [TopologyChange], in topology: Topology, hasLease: Bool) {
        answers = [:]
        guard !hasLease else { return }
        for route in changes.compactMap({ NewRoute($0, in: topology) }) {
            if latest.count >= Self.limit { (latest, anywhere) = ([:], latest.values.reduce(anywhere, max)) }
            if let vhost = route.vhost {
                latest[[Bytes(vhost)] + (route.exchange.map { [Bytes($0)] } ?? [])] = topology.lastApplied
            } else {
                anywhere = topology.lastApplied
            }
        }
    }

    /// Whether a message from there can reach a route that is newer than its own. A route that has been removed again
    /// need not count: the unconfirmed message could as well have been read from its socket after the removal.
    mutating func concern(_ origin: UnleasedRoute.Origin, in topology: Topology) -> Bool {
        if let answer = answers[origin] { return answer }
        let reached = topology.reachableExchanges(
            from: String(decoding: origin.exchange), vhost: String(decoding: origin.vhost))
        let names = [[origin.vhost], [origin.vhost, origin.exchange]] + reached.keys.map { [origin.vhost, $0] }
        let answer = names.reduce(anywhere) { max($0, latest[$1] ?? .zero) } > origin.applied
        answers[origin] = answer
        return answer
    }
}
