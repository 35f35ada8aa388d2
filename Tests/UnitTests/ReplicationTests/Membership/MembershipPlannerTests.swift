import Primitives
import Replication
import Testing

@Suite struct MembershipPlannerTests {
    private typealias Member = GroupDescriptor.Member

    private func voter(_ node: UInt16, directoryID: UInt64 = 0, since: UInt64 = 0) -> Member {
        Member(node: NodeID(node), directoryID: DirectoryID(high: directoryID, low: UInt64(node)), since: since)
    }

    private func learner(_ node: UInt16, directoryID: UInt64 = 0, since: UInt64 = 0) -> Member {
        var member = voter(node, directoryID: directoryID, since: since)
        member.role = .learner
        return member
    }

    /// Returns the configurations that node 1 proposes until it has no further step.
    private func steps(
        from members: [Member], to target: [Member], revision: UInt64 = 0, replaced: Member? = nil,
        hasQuorumWithout: Bool = true, staysVoter: Bool = false, hasCaughtUp: Bool = true
    ) -> [GroupDescriptor] {
        let target = GroupDescriptor(members: target, preferredLeader: NodeID(1), revision: revision)
        var steps = [GroupDescriptor(members: members, preferredLeader: NodeID(1))]
        while steps.count < 10 {
            let planner = MembershipPlanner(
                leader: NodeID(1), current: steps[steps.count - 1], target: target, isReplaced: { $0 == replaced },
                hasQuorumWithout: { _ in hasQuorumWithout }, staysVoter: { _ in staysVoter },
                hasCaughtUp: { _ in hasCaughtUp })
            guard let next = planner.next() else { break }
            steps.append(next)
        }
        return Array(steps.dropFirst())
    }

    @Test func aMoveAddsALearnerPromotesItAndThenRemovesTheOldVoter() {
        let steps = steps(from: [voter(1), voter(2), voter(3)], to: [voter(1), voter(2), voter(4)])
        #expect(
            steps.map(\.members) == [
                [voter(1), voter(2), voter(3), learner(4)],
                [voter(1), voter(2), voter(3), voter(4)],
                [voter(1), voter(2), voter(4)],
            ])
    }

    @Test func fullGroupRemovesVoterOnceLearnerHasCaughtUp() {
        let six: [Member] = (1...6).map { voter($0) }
        let (current, target) = (six + [voter(7)], six + [voter(8)])
        let expected: [[Member]] = [current + [learner(8)], six + [learner(8)], target]
        #expect(steps(from: current, to: target).map(\.members) == expected)
        #expect(steps(from: current, to: target, hasCaughtUp: false).count == 1)
        #expect(steps(from: current, to: target, hasQuorumWithout: false).count == 1)
    }

    @Test(arguments: [3, 7] as [UInt16])
    func onlyTheLeaderOfAFullGroupHandsOverBeforeThePromotion(size: UInt16) {
        let remainingMembers: [Member] = (2...size).map { voter($0) }
        let current = GroupDescriptor(members: remainingMembers + [voter(1), learner(8)], preferredLeader: NodeID(2))
        let target = GroupDescriptor(members: remainingMembers + [voter(8)], preferredLeader: NodeID(2))
        let planner = MembershipPlanner(
            leader: NodeID(1), current: current, target: target, isReplaced: { _ in false },
            hasQuorumWithout: { _ in true },
            staysVoter: { _ in false }, hasCaughtUp: { _ in true })
        #expect(planner.mustRemoveLeader == (size == 7))
    }

    @Test func noVoterLeavesWhileALearnerLags() {
        let steps = steps(from: [voter(1), voter(2)], to: [voter(1), voter(3)], hasCaughtUp: false)
        #expect(steps.map(\.members) == [[voter(1), voter(2), learner(3)]])
    }

    @Test func voterNeededForQuorumIsNotRemoved() {
        #expect(
            steps(from: [voter(1), voter(2), voter(3)], to: [voter(1), voter(2)], hasQuorumWithout: false).isEmpty)
    }

    @Test func anUnwantedLearnerLeavesAtOnce() {
        let steps = steps(from: [voter(1), learner(2)], to: [voter(1)], hasQuorumWithout: false)
        #expect(steps.map(\.members) == [[voter(1)]])
    }

    @Test func theLeaderDoesNotRemoveItself() {
        #expect(steps(from: [voter(1), voter(2), voter(3)], to: [voter(2), voter(3)]).isEmpty)
    }

    @Test func aReplacedDirectoryLeavesBeforeItsSuccessorJoins() {
        let current = [voter(1), voter(2), voter(3)]
        let target = [voter(1), voter(2), voter(3, directoryID: 9)]
        #expect(
            steps(from: current, to: target, replaced: voter(3)).map(\.members) == [
                [voter(1), voter(2)], [voter(1), voter(2), learner(3, directoryID: 9)], target,
            ])
        #expect(steps(from: current, to: target, replaced: voter(3), staysVoter: true).isEmpty)
    }

    /// The local metadata may be older than the group's configuration.
    @Test func aDirectoryThatIsNotKnownAsReplacedStays() {
        #expect(steps(from: [voter(1), voter(2, directoryID: 9)], to: [voter(1), voter(2)]).isEmpty)
    }

    @Test func aNewRevisionIsRecordedWithoutAnyOtherChange() {
        #expect(steps(from: [voter(1)], to: [voter(1)], revision: 7).map(\.revision) == [7])
    }

    @Test func theRevisionIsNotBelowThatOfARemainingMember() {
        let steps = steps(from: [voter(1, since: 9), voter(2)], to: [voter(1, since: 9), voter(3)], revision: 4)
        #expect(steps.first?.revision == 9)
    }
}
