package import Primitives

/// The replicas that may lack entries which were committed while this node was down.
package struct LaggingReplicas {
    package private(set) var groups: Set<GroupID> = []
    /// The index at which each replica counts as caught up: the first commit index that it heard from its leader.
    private var goals: [GroupID: LogIndex] = [:]

    package init() {}

    var isEmpty: Bool { groups.isEmpty }

    func contains(_ group: GroupID) -> Bool { groups.contains(group) }

    package mutating func insert(_ group: GroupID) { groups.insert(group) }

    package mutating func remove(_ group: GroupID) {
        groups.remove(group)
        goals[group] = nil
    }

    /// Records a replica's durable index and its leader's commit index, and removes the replica once it has caught up.
    package mutating func update(_ group: GroupID, has durable: LogIndex, of commit: LogIndex) {
        let goal = goals[group] ?? commit
        if durable >= goal { remove(group) } else { goals[group] = goal }
    }
}
