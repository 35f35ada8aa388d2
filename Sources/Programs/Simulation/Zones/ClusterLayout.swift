import Primitives
import Replication

/// The nodes and zones of a run, and the faults that concern them.
struct ClusterLayout {
    var nodes = 3
    var joiners = 0
    var zones = 0
    /// Whether an option or a scenario has chosen the layout. Other runs have three or five nodes, which all vote.
    var isChosen = false
    /// The mean time between two crashes or partitions of a whole zone; nil for never.
    var zoneOutage: Interval?
    /// A node stays down for long enough to lose its vote and its replicas.
    var longAbsence: Interval?

    /// Whether the simulator polls less often, because each round visits all nodes or all pairs of them.
    var isLarge: Bool { nodes > 9 }
    var pollingFactor: UInt64 { isLarge ? 5 : 1 }

    func zone(of node: NodeID) -> String? { zones == 0 ? nil : "zone-\((Int(node.rawValue) - 1) % zones + 1)" }

    func spread(of nodes: [NodeID]) -> Int { Set(nodes.compactMap { zone(of: $0) }).count }

    func neighbors(of node: NodeID, in others: [NodeID]) -> Int {
        zones == 0 ? 0 : others.count { zone(of: $0) == zone(of: node) }
    }

    /// Whether the node has permanent clients. In a large cluster, they would otherwise spend the run connecting.
    func hasClients(on node: NodeID) -> Bool { !isLarge || node.rawValue % 7 == 1 || node.rawValue == 3 }
}

extension FaultPlan {
    /// Adapts the plan to `--nodes` and `--zones`. A separate generator leaves the seed's other draws unchanged.
    mutating func drawLayout(_ options: SimulationOptions) {
        var random = SeededRandom(seed: options.seed ^ 0x20E5_5EED)
        func randomInterval(_ low: UInt64, _ high: UInt64) -> Interval {
            .milliseconds(low + random.next(below: high - low))
        }
        let sizes = options.nodes ?? 5...9
        let size = sizes.lowerBound + Int(random.next(below: UInt64(sizes.count)))
        choose(nodes: size, zones: options.zones ?? random.pick(0, 2, 3, 3, 3, 3, 4, 5))
        hasSmallGroups = true
        hasLargeGroups = random.oneIn(3)
        move = size > 3 && random.oneIn(3) ? randomInterval(500, 8_000) : nil
        if size < 5 { readmission = nil }
        if layout.isLarge { slowDownMetadataChanges() }
        shard.voterReplacementDelay = randomInterval(300, 2_000)
        guard options.leaderKills == 0 else { return }
        if layout.zones > 1 && !random.oneIn(3) { layout.zoneOutage = randomInterval(2_000, 8_000) }
        if random.oneIn(2) { layout.longAbsence = randomInterval(1_000, 6_000) }
        // The admission of a node, or a change of a queue's members, could be lost with a majority of the disks.
        guard !disks.losesEntries else { return }
        if size > 3 && random.oneIn(3) { layout.joiners = 1 + Int(random.next(below: UInt64(size - 3))) }
        if random.oneIn(2) {
            shard.healing.after = randomInterval(1_500, 2_500)
            shard.healing.concurrency = random.pick(1, 2, 32)
        }
        if random.oneIn(3) {
            shard.sweepLimit = random.pick(1, 2)
            load.idleQueues = size + Int(random.next(below: 12))
        }
    }

    /// Sets the layout, and half the usual total load.
    mutating func choose(nodes size: Int, zones: Int) {
        layout = ClusterLayout(nodes: size, zones: min(zones, size), isChosen: true)
        let gateways = (1...UInt16(size)).count { layout.hasClients(on: NodeID($0)) }
        operation = .milliseconds(32 * (burst + 1) * UInt64(gateways) / 3)
        shard.leaderReturnDelay = .milliseconds(500)
    }

    /// Sets up a cluster that heals itself. With four zones, a queue that has lost one can still be rebuilt.
    mutating func prepareForOutage(nodes size: Int) {
        choose(nodes: size, zones: 4)
        hasSmallGroups = true
        hasLargeGroups = false
        load.idleQueues = 2 * size
        shard.sweepLimit = 1
        shard.healing.after = .milliseconds(1_500)
        shard.healing.concurrency = 2
    }

    /// Every metadata change costs time on all nodes, which would make a large cluster slow to simulate.
    private mutating func slowDownMetadataChanges() {
        rounds = rounds.map { $0 * 4 }
        freshQueues = freshQueues.map { $0 * 4 }
        leasedQueues = leasedQueues.map { $0 * 4 }
        policies = policies.map { $0 * 4 }
    }
}
