package import Topology

/// The logical arrival time of a request: the number of metadata checks that had started by then.
package struct RequestArrival {
    fileprivate let startedChecks: UInt64
}

/// Tracks the freshness of the local metadata. A successful metadata check proves that the local copy is current for
/// every request that arrived before the check started.
struct MetadataFreshness {
    fileprivate var startedChecks: UInt64 = 0
    private var lastConfirmedCheck: UInt64 = 0
    /// Increases whenever a change may have created a new route.
    private(set) var routeGeneration: UInt64 = 0
    /// Incremented on every topology change. A cached route is valid for one generation.
    var topologyGeneration: UInt64 = 1

    mutating func note(_ changes: [TopologyChange], in topology: Topology) {
        var lastCheckedBinding: Binding?
        for change in changes {
            if case .bindingDeleted(let binding) = change {
                // A deletion removes bindings in order of their source exchange, and one check per source is enough.
                if let lastCheckedBinding, lastCheckedBinding.source.hasSameBytes(as: binding.source),
                    lastCheckedBinding.vhost.hasSameBytes(as: binding.vhost)
                {
                    continue
                }
                lastCheckedBinding = binding
            }
            if change.mayAddRoute(in: topology) {
                routeGeneration += 1
                return
            }
        }
    }

    /// Whether a metadata check that started after `age` has succeeded.
    func covers(_ age: RequestArrival) -> Bool { lastConfirmedCheck > age.startedChecks }

    fileprivate mutating func beginCheck() -> UInt64 {
        startedChecks += 1
        return startedChecks
    }

    fileprivate mutating func confirm(_ checkID: UInt64) { lastConfirmedCheck = max(lastConfirmedCheck, checkID) }
}

extension GatewayContext {
    /// The logical arrival time of a request that arrives now. An adapter records it if it defers the request.
    package var currentArrival: RequestArrival { RequestArrival(startedChecks: freshness.startedChecks) }

    /// Whether this loop's metadata is known to be as new as a request.
    package func isMetadataCurrent(for age: RequestArrival) -> Bool { freshness.covers(age) }

    /// Runs a metadata check. Calls `answer` with true once the local topology has every change that any node
    /// acknowledged before this call, or with false if that cannot be confirmed in time.
    package func confirmMetadata(_ answer: @escaping (Bool) -> Void) {
        let checkID = freshness.beginCheck()
        node.confirmMetadata { [self] isCurrent in
            if isCurrent { freshness.confirm(checkID) }
            answer(isCurrent)
        }
    }
}

extension TopologyChange {
    /// Whether a message may reach a queue that it did not reach before.
    package func mayAddRoute(in topology: Topology) -> Bool {
        switch self {
        case .queueCreated, .bindingCreated, .exchangeCreated, .policySet, .policyCleared, .replaced: true
        case .bindingDeleted(let binding): topology.mayReroute(without: binding)
        default: false
        }
    }
}

extension Topology {
    /// Whether the exchange may now route the messages of a deleted binding to another queue.
    fileprivate func mayReroute(without binding: Binding) -> Bool {
        guard let exchange = exchange(binding.source, vhost: binding.vhost) else { return false }
        switch exchange.routingType {
        case .consistentHash, .modulusHash, .random, .localRandom: return true
        case .direct, .fanout, .topic, .headers, .recentHistory, .delayedMessage, .federationUpstream:
            return alternate(of: exchange) != nil
        }
    }
}
