package import Primitives

/// Plans the metadata group's membership: three or five voters, spread over the zones, and all other nodes as learners.
///
/// A step changes either the learners or one voter. A successor is promoted before its predecessor is demoted, and no
/// step leads to voters without a live quorum.
package struct VoterPlanner {
    package typealias Member = GroupDescriptor.Member

    package enum Health: Hashable, Sendable, CaseIterable {
        /// Reachable and caught up for at least the replacement delay.
        case steady
        /// Reachable and caught up for a shorter time. Such a learner fills a vacancy, but displaces no voter.
        case fresh
        /// Unreachable or lagging for less than the replacement delay. Such a voter keeps its vote.
        case interrupted
        case absent

        package var isLive: Bool { self == .steady || self == .fresh }
    }

    package enum Step: Hashable, Sendable {
        case configure(GroupDescriptor)
        /// The leader is the next voter to be demoted, so it must transfer its leadership to one of these members.
        case handOver(among: GroupDescriptor)
    }

    private let leader: NodeID
    private let current: GroupDescriptor
    private let nodes: [Member]
    private let zones: [NodeID: String]
    private let health: [NodeID: Health]
    private let voters: [Member]

    /// - Parameters:
    ///   - nodes: the data directories that should be members. Their roles are ignored.
    ///   - zones: the known zones. The nodes without one count as one more zone.
    ///   - health: the state of the members of `current`, including the leader.
    package init(
        leader: NodeID, current: GroupDescriptor, nodes: [Member], zones: [NodeID: String], health: [NodeID: Health]
    ) {
        self.leader = leader
        self.current = current
        self.nodes = nodes
        self.zones = zones
        self.health = health
        voters = current.members.filter { $0.role == .voter }
    }

    package static func voterCount(ofNodes count: Int) -> Int { count >= 5 ? 5 : min(count, 3) }

    var hasLiveQuorum: Bool { hasLiveQuorum(among: voters) }

    /// Removes the learners that have left, or else adds the missing nodes. A node's new data directory is added in a
    /// step of its own, so that it does not inherit the progress of the old one.
    package func learnerStep() -> Step? {
        let keptMembers = current.members.filter { $0.role == .voter || isTargetMember($0) }
        guard keptMembers.count == current.members.count else { return .configure(descriptor(keptMembers)) }
        let freeSlots = max(0, GroupDescriptor.nodeLimit - keptMembers.count)
        let missing = nodes.filter { current.member($0.node) == nil }.prefix(freeSlots)
        guard !missing.isEmpty else { return nil }
        return .configure(
            descriptor(keptMembers + missing.map { Member(node: $0.node, directoryID: $0.directoryID, role: .learner) })
        )
    }

    /// Promotes or demotes one member. Returns nil if the voters are right, or if no step is safe now.
    package func voterStep() -> Step? {
        guard hasLiveQuorum else { return nil }
        let count = VoterPlanner.voterCount(ofNodes: nodes.count)
        let targetVoters = chooseVoters(count)
        let surplusVoters = voters.filter { !targetVoters.contains($0) }
        let leavingVoter = surplusVoters.min { departureRank($0) < departureRank($1) }
        // Do not demote a working voter for a better count or zone spread while a chosen voter is unavailable.
        if voters.count >= count, let leavingVoter, isLive(leavingVoter), isTargetMember(leavingVoter),
            !targetVoters.allSatisfy(isLive)
        {
            return nil
        }
        if voters.count <= count, let successor = targetVoters.first(where: { $0.role == .learner }) {
            return .configure(changing(successor, to: .voter))
        }
        guard let leavingVoter, hasLiveQuorum(among: voters.filter { $0 != leavingVoter }) else { return nil }
        guard leavingVoter.node != leader else {
            let remainingVoters = targetVoters.filter { $0.role == .voter && isLive($0) }
            return .handOver(
                among: descriptor(remainingVoters.isEmpty ? voters.filter { $0 != leavingVoter } : remainingVoters))
        }
        guard isTargetMember(leavingVoter) else {
            return .configure(descriptor(current.members.filter { $0 != leavingVoter }))
        }
        return .configure(changing(leavingVoter, to: .learner))
    }

    private func chooseVoters(_ count: Int) -> [Member] {
        var candidates = current.members.filter { isTargetMember($0) && ($0.role == .voter || isLive($0)) }
        var chosen: [Member] = []
        while chosen.count < count,
            let best = candidates.min(by: { rank($0, after: chosen) < rank($1, after: chosen) })
        {
            chosen.append(best)
            candidates.removeAll { $0 == best }
        }
        return chosen
    }

    /// The lowest rank is chosen. A voter wins a tie with a learner, so roles change only for an improvement.
    private func rank(_ member: Member, after chosen: [Member]) -> (Int, Int, Int, NodeID) {
        let inZone = chosen.count { zones[$0.node] == zones[member.node] }
        guard member.role == .voter else { return (health[member.node] == .steady ? 0 : 1, inZone, 3, member.node) }
        let preference = member.node == leader ? 0 : isLive(member) ? 1 : 2
        return (health[member.node] == .absent ? 2 : 0, inZone, preference, member.node)
    }

    /// The voter with the lowest rank is demoted first.
    private func departureRank(_ member: Member) -> (Int, Int, Int, NodeID) {
        let inZone = voters.count { zones[$0.node] == zones[member.node] }
        let usefulness = !isLive(member) ? 0 : isTargetMember(member) ? 2 : 1
        return (usefulness, member.node == leader ? 1 : 0, -inZone, member.node)
    }

    private func isTargetMember(_ member: Member) -> Bool { nodes.contains { $0.isSame(as: member) } }

    private func isLive(_ member: Member) -> Bool { health[member.node]?.isLive ?? false }

    private func hasLiveQuorum(among voters: [Member]) -> Bool {
        voters.count(where: isLive) >= majority(of: voters.count)
    }

    private func changing(_ member: Member, to role: GroupDescriptor.Role) -> GroupDescriptor {
        var changed = member
        changed.role = role
        return descriptor(current.members.filter { $0 != member } + [changed])
    }

    private func descriptor(_ members: [Member]) -> GroupDescriptor {
        GroupDescriptor(members: members, preferredLeader: current.preferredLeader, revision: 1)
    }
}

extension GroupDescriptor {
    /// Whether `VoterPlanner` made this configuration, so that its learners are permanent. In the metadata group, a
    /// nonzero revision means only that.
    func hasPermanentLearners(in group: GroupID) -> Bool { group == .topology && revision > 0 }
}
