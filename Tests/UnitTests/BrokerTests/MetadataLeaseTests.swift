import Gateway
import Primitives
import Testing

/// The lease protocol on five nodes, without shards. A deletion is fenced once a majority has acknowledged that every
/// node with a lease has applied it.
@Suite struct MetadataLeaseTests {
    private struct Nodes {
        static let ids = (1...5).map { NodeID(UInt16($0)) }
        var now = Instant(nanoseconds: 1_000_000_000)
        var leases: [MetadataLease] = []
        private var starts: UInt32 = 1

        private let timeout: Interval
        /// The nodes that the others believe to be up.
        var serving: [NodeID] = []

        init(timeout: Interval = .seconds(1)) {
            self.timeout = timeout
            leases = Nodes.ids.map {
                MetadataLease(node: $0, incarnation: Incarnation(1), failureTimeout: timeout, now: now)
            }
            for node in 0..<5 { apply(1, on: node) }
        }

        /// Every entry is a deletion.
        mutating func apply(_ index: UInt64, on node: Int, isCurrent: Bool = true) {
            leases[node].apply(
                through: LogIndex(index), hasBarrier: true, grantors: Nodes.ids, isCurrent: isCurrent, now: now)
            leases[node].appliedByAllLoops = LogIndex(index)
        }

        mutating func restart(_ node: Int) {
            starts += 1
            leases[node] = MetadataLease(
                node: Nodes.ids[node], incarnation: Incarnation(starts), failureTimeout: timeout, now: now)
            apply(0, on: node, isCurrent: false)
        }

        mutating func request(from node: Int, to other: Int) throws {
            let request = leases[node].request(suspectsReceiver: false, now: now)
            leases[other].receive(try LeaseMessage(decoding: request.encoded()), from: Nodes.ids[node], now: now)
            for (holder, grant) in leases[other].advance(now: now, isServing: serving.contains)
            where holder == Nodes.ids[node] {
                leases[node].receive(try LeaseMessage(decoding: grant.encoded()), from: Nodes.ids[other], now: now)
            }
            _ = leases[node].advance(now: now, isServing: serving.contains)
        }

        mutating func renewLeases(among side: Range<Int>) throws {
            for _ in 0..<2 {
                for node in side { for other in side where other != node { try request(from: node, to: other) } }
            }
        }

        var holders: [Int] { leases.indices.filter { leases[$0].expiry > now } }
    }

    @Test func aDeletionIsFencedAtOnceWhenAllNodesHaveAppliedIt() throws {
        var nodes = Nodes()
        try nodes.renewLeases(among: 0..<5)
        for node in 0..<5 { nodes.apply(2, on: node) }
        try nodes.renewLeases(among: 0..<5)
        #expect(nodes.holders.count == 5)
        #expect(nodes.leases.allSatisfy { $0.fencedThrough == LogIndex(2) })
    }

    @Test(arguments: [false, true])
    func restartedOrNewGrantorWaitsForALearnersLeaseToExpire(isNew: Bool) {
        let node = NodeID(1)
        var now = Instant.zero
        var lease = MetadataLease(node: node, incarnation: Incarnation(2), failureTimeout: .zero, now: now)
        lease.addHolders([NodeID(9)])
        if isNew {
            now = now + .seconds(60)
            lease.inheritGrants(now: now)
        }
        lease.apply(through: LogIndex(5), hasBarrier: true, grantors: [node], isCurrent: true, now: now)
        lease.appliedByAllLoops = LogIndex(5)
        _ = lease.advance(now: now + .seconds(2))
        #expect(lease.fencedThrough == .zero)
        _ = lease.advance(now: now + .seconds(3))
        #expect(lease.fencedThrough == LogIndex(5))
    }

    @Test func leasesAreNotRenewedThroughAVoterWithAPendingMembershipChange() throws {
        var nodes = Nodes()
        try nodes.renewLeases(among: 0..<5)
        nodes.leases[2].setChangePending(true)
        #expect(nodes.holders.count == 5)
        nodes.now = nodes.now + .seconds(2)
        try nodes.renewLeases(among: 0..<3)
        #expect(nodes.holders.isEmpty)
        nodes.leases[2].setChangePending(false)
        for _ in 0..<2 { try nodes.renewLeases(among: 0..<3) }
        #expect(nodes.holders == [0, 1, 2])
    }

    @Test func aDeletionWaitsOnlyForLeasesThatHaveNotExpired() throws {
        var nodes = Nodes()
        try nodes.renewLeases(among: 0..<5)
        for node in 2..<5 { nodes.apply(2, on: node) }
        try nodes.renewLeases(among: 2..<5)
        #expect(nodes.leases[3].fencedThrough == LogIndex(1))
        nodes.now = nodes.now + .milliseconds(2_100)
        for node in 2..<5 { nodes.apply(3, on: node) }
        try nodes.renewLeases(among: 0..<2)
        try nodes.renewLeases(among: 2..<5)
        #expect(nodes.leases[3].fencedThrough == LogIndex(3))
        // After the partition, a node still has to catch up.
        nodes.apply(3, on: 0)
        try nodes.renewLeases(among: 0..<5)
        #expect(nodes.holders == [0, 2, 3, 4])
    }

    /// Nodes with the default failure timeout, which have run past their start-up waiting period.
    private func steadyStateNodes() throws -> Nodes {
        var nodes = Nodes(timeout: .milliseconds(200))
        for _ in 0..<25 {
            nodes.now = nodes.now + .milliseconds(100)
            try nodes.renewLeases(among: 0..<5)
        }
        for node in 1..<5 { nodes.apply(2, on: node) }
        return nodes
    }

    @Test(arguments: [false, true]) func silentNodeDelaysFencingBrieflyUnlessConsideredUp(isUp: Bool) throws {
        var nodes = try steadyStateNodes()
        if isUp { nodes.serving = Nodes.ids }
        nodes.now = nodes.now + .milliseconds(400)
        try nodes.renewLeases(among: 1..<5)
        #expect(nodes.leases[1].fencedThrough == LogIndex(1) && !nodes.holders.contains(0))
        nodes.now = nodes.now + .milliseconds(20)
        try nodes.renewLeases(among: 1..<5)
        #expect(nodes.leases[1].fencedThrough == LogIndex(isUp ? 1 : 2))
        try nodes.request(from: 0, to: 1)
        nodes.apply(2, on: 0)
        try nodes.renewLeases(among: 0..<5)
        #expect(nodes.holders.count == 5 && nodes.leases[0].skippedThrough == LogIndex(isUp ? 1 : 2))
    }

    @Test func nodeThatReleasesItsLeaseDoesNotDelayFencing() throws {
        var nodes = try steadyStateNodes()
        nodes.serving = Nodes.ids
        nodes.leases[0].release()
        for other in 1..<5 { try nodes.request(from: 0, to: other) }
        try nodes.renewLeases(among: 1..<5)
        #expect(nodes.leases[1].fencedThrough == LogIndex(2) && nodes.holders == [1, 2, 3, 4])
    }

    @Test func restartedNodeLearnsWhichBarriersSkippedIt() throws {
        var nodes = try steadyStateNodes()
        nodes.leases[0].release()
        for other in 1..<5 { try nodes.request(from: 0, to: other) }
        nodes.restart(0)
        nodes.apply(2, on: 0)
        for node in 1..<5 { nodes.apply(3, on: node) }
        try nodes.renewLeases(among: 1..<5)
        try nodes.renewLeases(among: 0..<5)
        nodes.apply(3, on: 0)
        try nodes.renewLeases(among: 0..<5)
        #expect(nodes.holders.contains(0) && nodes.leases[0].skippedThrough == LogIndex(3))
    }

    @Test func aNodeWhoseGrantsAreLateAsksForLongerOnes() throws {
        var nodes = try steadyStateNodes()
        nodes.apply(2, on: 0)
        nodes.now = nodes.now + .milliseconds(700)
        try nodes.renewLeases(among: 0..<5)
        #expect(nodes.leases[0].expiry == nodes.now + .milliseconds(1_400))
    }

    @Test(arguments: 1...6 as ClosedRange<UInt64>)
    func aNodeWithALeaseHasAppliedEveryFencedDeletion(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        var nodes = Nodes(timeout: .milliseconds(seed.isMultiple(of: 2) ? 200 : 1_000))
        var missed = [LogIndex](repeating: .zero, count: 5)
        var committed: UInt64 = 1
        var fenced = LogIndex.zero
        var staleHolders = 0
        for _ in 0..<3_000 {
            let node = Int(random.next(below: 5))
            switch random.next(below: 100) {
            case 0:
                if random.oneIn(2) {
                    nodes.leases[node].release()
                    for other in 0..<5 where other != node { try nodes.request(from: node, to: other) }
                }
                nodes.restart(node)
                missed[node] = .zero
            case 1..<3: committed += 1
            case 3..<13 where nodes.leases[node].applied.rawValue < committed: nodes.apply(committed, on: node)
            case 13..<20: nodes.now = nodes.now + .milliseconds(random.next(below: 800))
            default: try nodes.request(from: node, to: (node + 1 + Int(random.next(below: 4))) % 5)
            }
            fenced = nodes.leases.reduce(fenced) { max($0, $1.fencedThrough) }
            // A node has no clients until its metadata is current.
            for node in 0..<5 where nodes.leases[node].applied < fenced && nodes.leases[node].applied > .zero {
                missed[node] = fenced
            }
            for holder in nodes.holders {
                try #require(nodes.leases[holder].skippedThrough >= missed[holder])
                try #require(nodes.leases[holder].applied >= fenced)
                if nodes.leases[holder].applied.rawValue < committed { staleHolders += 1 }
            }
        }
        #expect(fenced > LogIndex(10) && staleHolders > 0)
    }
}
