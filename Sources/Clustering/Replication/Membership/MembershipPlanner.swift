package import Primitives

/// Chooses the next configuration on the way from a group's current members to its target members.
///
/// Each step adds a learner, promotes one learner or removes one member. The leader never removes itself.
package struct MembershipPlanner {
    private let leader: NodeID
    private let current: GroupDescriptor
    private let target: GroupDescriptor
    private let isReplaced: (GroupDescriptor.Member) -> Bool
    private let hasQuorumWithout: (NodeID) -> Bool
    private let staysVoter: (GroupDescriptor.Member) -> Bool
    private let hasCaughtUp: (NodeID) -> Bool

    /// - Parameters:
    ///   - isReplaced: whether the member's node has moved to a new data directory.
    ///   - canSpare: whether the other voters form a working quorum without the node.
    ///   - staysVoter: whether a node's old data directory must remain a voter until its new one has the log.
    ///   - hasCaughtUp: whether the node has nearly the whole log.
    package init(
        leader: NodeID, current: GroupDescriptor, target: GroupDescriptor,
        isReplaced: @escaping (GroupDescriptor.Member) -> Bool, hasQuorumWithout: @escaping (NodeID) -> Bool,
        staysVoter: @escaping (GroupDescriptor.Member) -> Bool, hasCaughtUp: @escaping (NodeID) -> Bool
    ) {
        self.leader = leader
        self.current = current
        self.target = target
        self.isReplaced = isReplaced
        self.hasQuorumWithout = hasQuorumWithout
        self.staysVoter = staysVoter
        self.hasCaughtUp = hasCaughtUp
    }

    /// Returns the next configuration; nil if no step can be taken now.
    package func next() -> GroupDescriptor? {
        let others = current.members.filter { $0.node != leader }
        for member in others where isSuperseded(member) {
            if member.role == .learner || hasQuorumWithout(member.node) && !staysVoter(member) {
                return step(without: member)
            }
        }
        if let unwantedLearner = others.first(where: { $0.role == .learner && target.member($0.node) == nil }) {
            return step(without: unwantedLearner)
        }
        if var learner = target.members.first(where: { current.member($0.node) == nil }) {
            learner.role = .learner
            return step(current.members + [learner])
        }
        if let learner = others.first(where: { $0.role == .learner && hasCaughtUp($0.node) }) {
            // A group with the maximum number of voters must remove one before it promotes another.
            guard !current.hasMaximumVoters else { return stepWithoutLeavingVoter(among: others) }
            var voter = learner
            voter.role = .voter
            return step(current.members.filter { $0 != learner } + [voter])
        }
        // Otherwise remove a voter only after every member of the target configuration has become a voter.
        guard target.members.allSatisfy({ current.members.contains($0) }) else { return nil }
        if let next = stepWithoutLeavingVoter(among: others) { return next }
        return current.members == target.members && current.revision != target.revision ? step(current.members) : nil
    }

    /// Whether no step remains before the removal of the leader, which must therefore hand over.
    package var mustRemoveLeader: Bool {
        guard target.member(leader) == nil else { return false }
        let others = current.members.filter { $0.node != leader }
        return others == target.members || current.hasMaximumVoters && others.map(\.node) == target.members.map(\.node)
    }

    private func stepWithoutLeavingVoter(among members: [GroupDescriptor.Member]) -> GroupDescriptor? {
        members.first { target.member($0.node) == nil && hasQuorumWithout($0.node) }.map { step(without: $0) }
    }

    /// Whether the member must make way for a newer replica or data directory on the same node. A data directory
    /// unknown to the local metadata is left alone, because the metadata may lag behind the group after a restart.
    private func isSuperseded(_ member: GroupDescriptor.Member) -> Bool {
        let successor = target.member(member.node)
        return isReplaced(member) && successor?.directoryID != member.directoryID
            || member.since != successor?.since ?? member.since
    }

    private func step(without member: GroupDescriptor.Member) -> GroupDescriptor {
        step(current.members.filter { $0 != member })
    }

    /// Builds a configuration. Its revision is never below the revision that added any member. That can exceed the
    /// target's revision if the cluster has lost recent metadata.
    private func step(_ members: [GroupDescriptor.Member]) -> GroupDescriptor {
        GroupDescriptor(
            members: members, preferredLeader: target.preferredLeader,
            revision: members.reduce(target.revision) { max($0, $1.since) })
    }
}

extension GroupDescriptor {
    fileprivate var hasMaximumVoters: Bool { members.count { $0.role == .voter } >= GroupDescriptor.voterLimit }
}
