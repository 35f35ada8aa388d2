import Primitives
import Topology

/// The exchanges that have gained a `NewRoute` while the event loop had no lease.
struct LateRoutes {
    private static let limit = 1_024

    /// The index of each exchange's last such route, by its virtual host and name.
    private var lastIndexByExchange: [[Bytes]: LogIndex] = [:]
    private var lastGlobalIndex = LogIndex.zero
    /// The cached results of `affects` since the last topology change.
    private var cachedResults: [UnleasedRoute.Origin: Bool] = [:]

    mutating func note(_ changes: [TopologyChange], in topology: Topology, hasLease: Bool) {
        cachedResults = [:]
        guard !hasLease else { return }
        for route in changes.compactMap({ NewRoute($0, in: topology) }) {
            if lastIndexByExchange.count >= Self.limit {
                (lastIndexByExchange, lastGlobalIndex) = ([:], lastIndexByExchange.values.reduce(lastGlobalIndex, max))
            }
            if let vhost = route.vhost {
                lastIndexByExchange[[Bytes(vhost)] + (route.exchange.map { [Bytes($0)] } ?? [])] = topology.lastApplied
            } else {
                lastGlobalIndex = topology.lastApplied
            }
        }
    }

    /// Whether a message from `origin` can reach a route that was added after it was routed. A route that was removed
    /// again does not count, because the unconfirmed message could equally have arrived after the removal.
    mutating func affects(_ origin: UnleasedRoute.Origin, in topology: Topology) -> Bool {
        if let isAffected = cachedResults[origin] { return isAffected }
        let reachable = topology.reachableExchanges(
            from: String(decoding: origin.exchange), vhost: String(decoding: origin.vhost))
        let lookupKeys =
            [[origin.vhost], [origin.vhost, origin.exchange]] + reachable.keys.map { [origin.vhost, $0] }
        let isAffected =
            lookupKeys.reduce(lastGlobalIndex) { max($0, lastIndexByExchange[$1] ?? .zero) } > origin.applied
        cachedResults[origin] = isAffected
        return isAffected
    }
}
