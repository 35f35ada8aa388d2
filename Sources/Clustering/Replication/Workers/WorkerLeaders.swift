import Primitives
import Topology

/// The main thread's cache of who leads the groups on worker threads, so that looking up a leader never blocks.
struct WorkerLeaders {
    private var hostedGroups: Set<GroupID> = []
    private var leaders: [GroupID: (node: NodeID?, term: Term)] = [:]

    var replicaCount: Int { hostedGroups.count }

    mutating func add(_ groups: [GroupID]) { hostedGroups.formUnion(groups) }

    mutating func forget(_ group: GroupID) { leaders[group] = nil }

    mutating func apply(_ output: ShardOutput, on node: NodeID, _ topology: Topology) {
        for event in output.events {
            if case .replicaCreated(let group) = event {
                hostedGroups.insert(group)
                leaders[group] = nil
            } else if case .replicaRemoved(let group) = event {
                hostedGroups.remove(group)
                leaders[group] = nil
            }
        }
        for (group, leader, term) in output.leaderChanges {
            let isAnnounced = leader != nil && leader != node && !topology.isDeleted(group)
            leaders[group] = hostedGroups.contains(group) || isAnnounced ? (leader, term) : nil
        }
    }

    /// Returns a group's leader according to its local replica, or else a leader that has announced itself and is up.
    func leader(of group: GroupID, isUp: (NodeID) -> Bool) -> (node: NodeID?, term: Term)? {
        if hostedGroups.contains(group) { return leaders[group] ?? (nil, .zero) }
        return leaders[group].flatMap { $0.node.map(isUp) ?? false ? $0 : nil }
    }
}
