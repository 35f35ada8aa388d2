import Primitives
import Testing
import Topology

@Suite struct ZoneTests {
    private func ids(_ numbers: UInt16...) -> [NodeID] { numbers.map { NodeID($0) } }

    @Test func zonesAndAnEighthNodeRequireTheirFeatureLevel() {
        var harness = Harness.bootstrapped()
        harness.raise(to: 11)
        let refusal = harness.apply(.setZone(NodeID(1), "a"))
        #expect(refusal == .invalid("upgrade all nodes first"))
        for number in 1...8 { harness.admit(number) }
        #expect(harness.topology.members.count == 7)
        harness.apply(.raiseFeatureLevel(.newest))
        for number in 8...32 { harness.admit(number) }
        #expect(harness.topology.members.count == 31)
    }

    @Test func aForgottenNodeLosesItsZone() {
        var harness = Harness(zones: "ab-")
        harness.apply(.forgetNode(NodeID(2), DirectoryID(high: 1, low: 2)))
        harness.apply(.setZone(NodeID(2), "b"))
        harness.apply(.setZone(NodeID(3), ""))
        #expect(harness.topology.zones == ["a"])
    }

    @Test func aZoneWithHalfOfTheMembersIsCritical() {
        let topology = Harness(zones: "aabbc--").topology
        #expect(topology.criticalZones(of: ids(1, 2, 3)) == ["a"])
        #expect(topology.criticalZones(of: ids(1, 2, 3, 4)) == ["a", "b"])
        #expect(topology.criticalZones(of: ids(1, 2, 3, 4, 5)).isEmpty)
        #expect(topology.criticalZones(of: ids(5, 6, 7)).isEmpty)
        #expect(Harness(zones: "aa-").topology.criticalZones(of: ids(1, 2, 3)).isEmpty)
    }

    @Test func zoneExposureIsUpdatedOnZoneChangesAndDeletions() throws {
        var harness = Harness(zones: "abc")
        for number in 0..<20 { harness.place("q\(number)", on: ids(1, 2, 3)) }
        #expect(harness.topology.zoneExposure(examples: 2).examples.isEmpty)
        harness.apply(.setZone(NodeID(3), "a"))
        harness.apply(.deleteQueue(vhost: "/", name: "q0", expected: nil))
        for topology in [harness.topology, try harness.restored()] {
            let exposure = topology.zoneExposure(examples: 2)
            #expect(exposure.count == 19)
            #expect(exposure.examples.map(\.name) == ["q1", "q2"])
            #expect(topology.replicaCount(on: NodeID(3)) == 19)
            #expect(topology.zoneExposure(examples: 2, vhosts: [Bytes("other")]).examples.isEmpty)
        }
    }

    @Test func burstOfDeclarationsIsSpreadAcrossZones() {
        let topology = Harness(zones: "aaabbc").topology
        var placer = DeclarationPlacer()
        var counts = [Int](repeating: 0, count: 6)
        for _ in 0..<60 {
            let placement = placer.place(
                size: 3, anchor: nil, among: EligibleNodes(live: topology.members), isBalanced: true, in: topology)
            guard case .quorum(let members, _) = placement else { continue }
            for node in members { counts[Int(node.rawValue) - 1] += 1 }
        }
        #expect(counts == [20, 20, 20, 30, 30, 60])
    }

    @Test func downZonesGetAtMostAMinorityOfReplicas() {
        let topology = Harness(zones: "aaabbbccc").topology
        func place(_ size: Int, down: [NodeID]) -> [NodeID] {
            var placer = DeclarationPlacer()
            let live = topology.members.filter { !down.contains($0) }
            let placement = placer.place(
                size: size, anchor: NodeID(2), among: EligibleNodes(live: live, down: down), isBalanced: false,
                in: topology)
            guard case .quorum(let members, NodeID(2)) = placement else { return [] }
            return members
        }
        #expect(place(3, down: ids(4, 7)) == ids(2, 5, 8))
        #expect(place(3, down: ids(7, 8, 9)) == ids(2, 4, 7))
        #expect(place(3, down: ids(4, 5, 6, 7, 8, 9)) == ids(1, 2, 4))
        #expect(place(2, down: ids(4, 5, 6, 7, 8, 9)) == ids(1, 2))
        #expect(place(100, down: []).count == TopologyLimit.replicas)
    }

    @Test func departureEndsAfterATimeoutOrNodeRemoval() throws {
        var harness = Harness(zones: "---")
        let node = NodeID(2)
        let command = try #require(harness.topology.departure(of: node, at: .zero))
        harness.apply(command)
        let topology = harness.topology
        #expect(topology.members.filter { topology.isDeparting($0, at: .zero) } == [node])
        #expect(topology.departure(of: node, at: WallTime(milliseconds: 200)) == nil)
        #expect(topology.departure(of: node, at: WallTime(milliseconds: 30_000)) != nil)
        #expect(!topology.isDeparting(node, at: WallTime(milliseconds: 60_000)))
        harness.apply(.forgetNode(node, DirectoryID(high: 1, low: 2)))
        #expect(!harness.topology.isDeparting(node, at: .zero))
    }

    @Test func aDepartingNodeIsUsedOnlyForAMajority() {
        let topology = Harness(zones: "abcc").topology
        func place(live: [NodeID], down: [NodeID] = []) -> QueuePlacement {
            var placer = DeclarationPlacer()
            return placer.place(
                size: 3, anchor: NodeID(1), among: EligibleNodes(live: live, down: down, departing: ids(1)),
                isBalanced: false, in: topology)
        }
        #expect(place(live: ids(1, 2, 3, 4)) == .quorum(members: ids(2, 3, 4), preferredLeader: NodeID(2)))
        #expect(place(live: ids(1, 2, 3)) == .quorum(members: ids(2, 3), preferredLeader: NodeID(2)))
        #expect(place(live: ids(1, 2), down: ids(3)) == .quorum(members: ids(1, 2, 3), preferredLeader: NodeID(1)))
        #expect(place(live: ids(1)) == .quorum(members: ids(1), preferredLeader: NodeID(1)))
    }

    @Test func historyQueueIsSpreadAcrossZones() throws {
        var harness = Harness(zones: "aaabbbccc")
        harness.apply(.declareExchange(ExchangeRecord(vhost: "/", name: "h", type: .recentHistory, durable: true)))
        let queue = try #require(harness.topology.queues.first)
        #expect(queue.members.compactMap { harness.topology.zone(of: $0) } == ["a", "b", "c"])
    }

    @Test func aRemovedNodeIsReplacedInItsZone() {
        var harness = Harness(zones: "abcabc")
        harness.place("q", on: ids(1, 2, 3))
        let topology = harness.topology
        var spread = QueueRebalancer(
            topology.queues, over: EligibleNodes(live: ids(1, 2, 4, 5, 6)), zones: topology.zonesByNode)
        let members = spread.moves().map(\.members)
        #expect(members == [ids(1, 2, 6)])
    }

    @Test func growthStopsAtSevenReplicas() {
        var harness = Harness(zones: "aaabbbccc")
        harness.place("q", on: ids(1))
        let topology = harness.topology
        var spread = QueueRebalancer(
            topology.queues, over: EligibleNodes(live: topology.members), zones: topology.zonesByNode
        ) { _ in 9 }
        let members = spread.moves().flatMap(\.members)
        #expect(members.count == 7)
        #expect(topology.criticalZones(of: members).isEmpty)
        #expect(spread.underReplicatedCount == 0)
    }

    @Test(arguments: 1...40)
    func rebalancingRepairsTheSpreadAndNeverWorsensIt(seed: Int) {
        var random = SeededRandom(seed: UInt64(seed))
        let letters = Array("aaabbcd-")
        let zones = (0..<3 + random.next(below: 29)).map { _ in letters[Int(random.next(below: 8))] }
        var harness = Harness(zones: String(zones))
        let nodes = harness.topology.members
        let down = Set(nodes.dropFirst().filter { _ in random.oneIn(6) })
        for number in 0..<30 {
            let size = 1 + Int(random.next(below: 7))
            harness.place("q\(number)", on: nodes.shuffled(using: &random).prefix(size).sorted())
        }
        let before = harness.topology
        let eligible = EligibleNodes(live: nodes.filter { !down.contains($0) }, down: down.sorted())
        var spread = QueueRebalancer(before.queues, over: eligible, zones: before.zonesByNode)
        for move in spread.moves() { harness.apply(move.command) }
        let queues = harness.topology.queues

        func zoneCount(_ node: NodeID, _ members: [NodeID]) -> Int {
            members.count { $0 == node || before.zone(of: $0) != nil && before.zone(of: $0) == before.zone(of: node) }
        }
        func largestZoneCount(_ members: [NodeID]) -> Int { members.map { zoneCount($0, members) }.max() ?? 0 }
        for (old, new) in zip(before.queues.map(\.members), queues.map(\.members)) {
            #expect(new.count == old.count)
            #expect(largestZoneCount(new) <= largestZoneCount(old))
            #expect(down.intersection(new).isSubset(of: old))
            for unused in nodes where !new.contains(unused) && !down.contains(unused) {
                #expect(zoneCount(unused, new) + 1 >= largestZoneCount(new))
            }
        }
        for node in nodes {
            let replicaCount = queues.count { $0.members.contains(node) }
            #expect(harness.topology.replicaCount(on: node) == replicaCount)
        }
        let atRiskCount = queues.count { !before.criticalZones(of: $0.members).isEmpty }
        #expect(harness.topology.zoneExposure(examples: 0).count == atRiskCount)
        spread = QueueRebalancer(queues, over: eligible, zones: before.zonesByNode)
        let further = spread.moves()
        #expect(further.isEmpty)
    }
}

extension Harness {
    /// Creates one node per letter. The letter is the node's zone, and `-` means no zone.
    fileprivate init(zones: String) {
        self = .bootstrapped()
        apply(.raiseFeatureLevel(.newest))
        for (number, zone) in zip(1..., zones) {
            admit(number)
            apply(.setZone(NodeID(UInt16(number)), zone == "-" ? nil : String(zone)))
        }
    }

    fileprivate mutating func admit(_ number: Int) {
        let record = NodeRecord(
            id: NodeID(UInt16(number)), name: "n\(number)", directoryID: DirectoryID(high: 1, low: UInt64(number)),
            peerAddress: "", clientAddress: "", managementAddress: "")
        apply(.admitNode(record))
    }

    fileprivate mutating func place(_ name: String, on members: [NodeID]) {
        let placement = QueuePlacement.quorum(members: members, preferredLeader: members[0])
        let queue = QueueDeclaration(vhost: "/", name: name, durable: true, autoDelete: false, placement: placement)
        apply(.declareQueue(queue))
    }
}
