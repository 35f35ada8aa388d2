import Primitives
package import Topology

/// Receives the metadata changes on one event loop.
package protocol TopologyObserver: AnyObject {
    func topologyChanged(_ changes: [TopologyChange])
}

/// An event loop's caches and background work that depend on the metadata.
package struct MetadataWork {
    /// By connection ID.
    var recentDeclarations: [UInt64: RecentDeclarations] = [:]
    let filters = SubscriptionFilters()
    package var observer: (any TopologyObserver)?

    mutating func expireDeclarations(now: Instant) {
        guard !recentDeclarations.isEmpty else { return }
        recentDeclarations = recentDeclarations.compactMapValues { recent in
            var recent = recent
            recent.expire(now: now)
            return recent.items.isEmpty ? nil : recent
        }
    }
}

/// A module above the gateway that works in the background of the main event loop, such as `DeadLetters`.
package protocol GatewayFeature: TopologyObserver {
    /// Receives a tick every 100 ms, and the events that the gateway does not handle itself.
    func handle(_ event: GatewayEvent)
}
