package import Primitives

/// The nodes that may receive a replica. Declarations, rebalancing and self-healing all choose from it. Every list
/// keeps the order of the members, which breaks ties.
package struct EligibleNodes: Sendable {
    package let live: [NodeID]
    package let down: [NodeID]
    /// The nodes that are about to be removed from the cluster.
    package let departing: [NodeID]
    /// The nodes that are short of memory or disk space. A replica there blocks its queue's publishers, so they get one
    /// only if the queue would otherwise have too few.
    package let alarmed: [NodeID]

    package init(live: [NodeID], down: [NodeID] = [], departing: [NodeID] = [], alarmed: [NodeID] = []) {
        self.live = live
        self.down = down
        self.departing = departing
        self.alarmed = alarmed
    }

    package init(
        _ members: [NodeID], isUp: (NodeID) -> Bool, alarmed: [NodeID], in topology: Topology, at time: WallTime
    ) {
        self.init(
            live: members.filter(isUp), down: members.filter { !isUp($0) },
            departing: members.filter { topology.isDeparting($0, at: time) }, alarmed: alarmed)
    }

    var staying: [NodeID] { live.filter { !departing.contains($0) } }
    package var preferred: [NodeID] { staying.filter { !alarmed.contains($0) } }
}
