package import Primitives

/// Places new groups. It counts its choices until the metadata changes, so that a burst of declarations does not land
/// on the same few nodes.
package struct DeclarationPlacer: Sendable {
    private var generation: UInt64?
    private var replicas = ReplicaPlacer(zones: [:])
    private var leaders: [NodeID: Int] = [:]

    package init() {}

    /// - Parameters:
    ///   - anchor: a node that must be a member unless it has an alarm. It is the preferred leader unless `isBalanced`.
    ///   - nodes: at least one is up. Departing nodes are left out, unless the group needs them for a live majority.
    ///   - isBalanced: the preferred leader is the live member that is preferred leader of the fewest queues.
    package mutating func place(
        size: Int, anchor: NodeID?, among nodes: EligibleNodes, isBalanced: Bool, in topology: Topology
    ) -> QueuePlacement {
        let (live, down) = (nodes.live, nodes.down)
        let anchor = anchor.flatMap { nodes.alarmed.contains($0) ? nil : $0 }
        precondition(!live.isEmpty, "the declaring node is up")
        if generation != topology.generation {
            (generation, replicas, leaders) = (topology.generation, ReplicaPlacer(topology), [:])
        }
        replicas.avoided = nodes.alarmed
        let stayingUp = nodes.staying
        let stayingDown = down.filter { !nodes.departing.contains($0) }
        let stayingSize = max(1, min(size, TopologyLimit.replicas, stayingUp.count + stayingDown.count))
        let members: [NodeID]
        if stayingUp.count >= majority(of: stayingSize) {
            members = replicas.newGroup(
                size: size, anchor: stayingUp.first { $0 == anchor }, live: stayingUp, down: stayingDown)
        } else {
            members = replicas.newGroup(size: size, anchor: anchor, live: live, down: down)
        }
        var leader = members[0]
        if isBalanced {
            let loads = members.filter { live.contains($0) }.map {
                (topology.queueCount(preferring: $0) + leaders[$0, default: 0], $0)
            }
            leader = loads.min { $0 < $1 }?.1 ?? leader
        }
        leaders[leader, default: 0] += 1
        return .quorum(members: members.sorted(), preferredLeader: leader)
    }
}
