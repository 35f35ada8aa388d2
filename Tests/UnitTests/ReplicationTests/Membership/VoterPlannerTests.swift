import Primitives
import Replication
import Testing

/// A metadata group that takes the planner's steps, and checks that each is safe.
private struct PlannedGroup {
    var leader = NodeID(1)
    var current: GroupDescriptor
    var nodes: [GroupDescriptor.Member]
    var zones: [NodeID: String] = [:]
    var health: [NodeID: VoterPlanner.Health] = [:]

    /// - Parameter zones: one letter for each node.
    init(zones: String, voters: Int) {
        let ids = (1...zones.count).map { NodeID(UInt16($0)) }
        nodes = ids.map { GroupDescriptor.Member(node: $0, directoryID: ToyNodes.directoryID($0)) }
        current = GroupDescriptor(members: Array(nodes.prefix(voters)), preferredLeader: NodeID(1))
        for (node, zone) in zip(ids, zones) {
            self.zones[node] = String(zone)
            health[node] = .steady
        }
    }

    var voters: [UInt16] { current.members.filter { $0.role == .voter }.map(\.node.rawValue) }
    var hasLiveQuorum: Bool { voters.count(where: isLive) > voters.count / 2 }

    var isStable: Bool {
        var copy = self
        return copy.converge().isEmpty
    }

    func isLive(_ node: UInt16) -> Bool { health[NodeID(node)]?.isLive ?? false }

    /// Applies the planner's steps until none is left. Returns the voters after each change.
    @discardableResult
    mutating func converge() -> [[UInt16]] {
        var history: [[UInt16]] = []
        for _ in 0..<40 {
            let planner = VoterPlanner(leader: leader, current: current, nodes: nodes, zones: zones, health: health)
            guard let step = planner.learnerStep() ?? planner.voterStep() else { return history }
            let before = voters
            take(step)
            if voters != before { history.append(voters) }
        }
        Issue.record("the voters keep changing: \(history)")
        return history
    }

    private mutating func take(_ step: VoterPlanner.Step) {
        let before = Set(voters)
        switch step {
        case .handOver(let staying): leader = staying.members.map(\.node).first { isLive($0.rawValue) } ?? leader
        case .configure(let next): current = next
        }
        let changes = before.symmetricDifference(voters).count
        let arePromotedLive = Set(voters).subtracting(before).allSatisfy(isLive)
        let isSafe = changes == 0 || changes == 1 && hasLiveQuorum && arePromotedLive
        let leaderVotes = voters.contains(leader.rawValue)
        let isReadable = (try? GroupDescriptor(decoding: current.encoded())) == current
        #expect(isSafe && leaderVotes && isReadable, "from \(before.sorted()) by \(step)")
    }
}

@Suite struct VoterPlannerTests {
    @Test(arguments: [(4, 3, 3), (5, 3, 5), (8, 7, 5), (31, 5, 5)])
    func threeOrFiveNodesVote(nodes: Int, before: Int, after: Int) {
        var group = PlannedGroup(zones: String(repeating: "a", count: nodes), voters: before)
        group.converge()
        #expect(group.voters.count == after)
        #expect(group.current.members.count == nodes)
    }

    @Test func absentVoterIsReplacedFromItsZoneAndStaysLearner() {
        var group = PlannedGroup(zones: "abcababc", voters: 5)
        group.health[NodeID(3)] = .interrupted
        #expect(group.isStable)
        group.health[NodeID(3)] = .absent
        let steps = group.converge()
        #expect(steps == [[1, 2, 3, 4, 5, 8], [1, 2, 4, 5, 8]])
        group.health[NodeID(3)] = .steady
        #expect(group.isStable)
    }

    @Test func aZoneRegainsItsVoteOnceItIsSteady() {
        var group = PlannedGroup(zones: "ababac", voters: 5)
        group.health[NodeID(6)] = .fresh
        #expect(group.isStable)
        group.health[NodeID(6)] = .steady
        group.converge()
        #expect(group.voters == [1, 2, 3, 4, 6])
    }

    @Test func aForgottenLeaderHandsOver() {
        var group = PlannedGroup(zones: "aaaaaa", voters: 5)
        group.nodes.removeFirst()
        let steps = group.converge()
        #expect(steps == [[1, 2, 3, 4, 5, 6], [2, 3, 4, 5, 6]])
        #expect(group.current.member(NodeID(1)) == nil)
    }

    @Test func randomFaultsEndWithVotersBalancedAcrossZones() {
        for seed in UInt64(1)...60 {
            var random = SeededRandom(seed: seed)
            let size = Int(4 + random.next(below: seed % 10 == 0 ? 28 : 7))
            let zones = (0..<size).map { _ in String(random.next(below: 1 + seed % 4)) }.joined()
            var group = PlannedGroup(zones: zones, voters: min(size, Int(1 + random.next(below: 7))))
            for round in UInt64(1)...12 {
                let position = Int(random.next(below: UInt64(size)))
                let node = group.nodes[position].node
                guard node != group.leader else { continue }
                group.health[node] = VoterPlanner.Health.allCases[Int(random.next(below: 4))]
                if random.next(below: 4) == 0 { group.nodes[position].directoryID = DirectoryID(high: 9, low: round) }
                group.converge()
            }
            group.health = group.health.mapValues { _ in .steady }
            group.converge()
            let voterZones: [String?] = group.voters.map { group.zones[NodeID($0)] }
            let counts = Dictionary(grouping: voterZones) { $0 }.mapValues(\.count)
            #expect(voterZones.count == VoterPlanner.voterCount(ofNodes: size), "seed \(seed)")
            #expect(group.current.members.map(\.directoryID) == group.nodes.map(\.directoryID), "seed \(seed)")
            for learner in group.current.members where learner.role == .learner {
                let gap = (counts.values.max() ?? 0) - counts[group.zones[learner.node], default: 0]
                #expect(gap <= 1, "seed \(seed)")
            }
        }
    }
}
