package import Primitives

/// Replicas that may lack what was committed while this node was down.
package struct LaggingReplicas {
    package private(set) var groups: Set<GroupID> = []
    /// The first commit index received from each group's leader. A busy group's current one would be a moving target.
    private var goals: [GroupID: LogIndex] = [:]

    package init() {}

    var isEmpty: Bool { groups.isEmpty }

    func contains(_ group: GroupID) -> Bool { groups.contains(group) }

    package mutating func insert(_ group: GroupID) { groups.insert(group) }

    package mutating func remove(_ group: GroupID) {
        groups.remove(group)
        goals[group] = nil
    }

    /// Records the durable index of a late replica and the commit index of its leader.
    package mutating func update(_ group: GroupID, has durable: LogIndex, of commit: LogIndex) {
        let goal = goals[group] ?? commit
        if durable >= goal { remove(group) } else { goals[group] = goal }
    }
}
