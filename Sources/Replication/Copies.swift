package import Primitives

/// This node's copies that are not all that they should be.
struct Copies {
    /// They have no vote, as their logs are in doubt.
    var voteless: Set<GroupID> = []
    /// No voters of their groups' configurations.
    var outsiders: Set<GroupID> = []
    var late = LateCopies()
    /// This node came back without its data, and has not everything again.
    var rejoiningSince: Instant?

    mutating func remove(_ group: GroupID) {
        voteless.remove(group)
        outsiders.remove(group)
        late.remove(group)
    }
}

/// Copies that may lack what was committed while this node was down.
package struct LateCopies {
    package private(set) var groups: Set<GroupID> = []
    /// What was committed when this process first heard a group's leader: a busy group is never caught up with.
    private var goals: [GroupID: LogIndex] = [:]

    package init() {}

    var isEmpty: Bool { groups.isEmpty }

    func contains(_ group: GroupID) -> Bool { groups.contains(group) }

    package mutating func insert(_ group: GroupID) { groups.insert(group) }

    package mutating func remove(_ group: GroupID) {
        groups.remove(group)
        goals[group] = nil
    }

    /// A late copy has so much on its disk, and its leader has committed so much.
    package mutating func note(_ group: GroupID, has durable: LogIndex, of commit: LogIndex) {
        let goal = goals[group] ?? commit
        if durable >= goal { remove(group) } else { goals[group] = goal }
    }
}
