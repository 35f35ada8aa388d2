package import Primitives
package import Topology

/// Chooses the nodes that take over the replicas of lost nodes.
package struct HealingPlanner {
    private let topology: Topology
    private let lost: [NodeID]
    private let live: [NodeID]
    private let hosts: [NodeID]
    private var placer: ReplicaPlacer

    /// A node that has failed only recently is in neither `lost` nor `nodes.live`.
    package init(_ topology: Topology, lost: [NodeID], among nodes: EligibleNodes) {
        self.topology = topology
        self.lost = lost
        live = nodes.live
        hosts = nodes.preferred
        placer = ReplicaPlacer(topology)
    }

    /// Returns the queue's new members, sorted: the same number as before, with at least one lost node replaced.
    /// Returns nil if the queue has no majority to commit the change, or if every choice would worsen its zone spread.
    package mutating func heal(_ queue: QueueRecord) -> [NodeID]? {
        let originalMembers = queue.members
        let workingCount = originalMembers.count {
            live.contains($0) && !topology.isReplicaLost(ofQueue: queue.id, on: $0)
        }
        guard workingCount >= majority(of: originalMembers.count) else { return nil }
        var members = originalMembers
        for lostNode in originalMembers where lost.contains(lostNode) {
            let others = members.filter { $0 != lostNode }
            let inSameZone = placer.neighbors(of: lostNode, in: others)
            // A node that has just joined may not have recorded its zone yet.
            let zonedHosts = hosts.filter { topology.zone(of: $0) != nil || topology.zone(of: lostNode) == nil }
            let candidates = zonedHosts.filter {
                !others.contains($0) && placer.neighbors(of: $0, in: others) <= inSameZone
            }
            if let successor = placer.addReplica(to: others, among: candidates) { members = others + [successor] }
        }
        return members == originalMembers ? nil : members.sorted()
    }
}
