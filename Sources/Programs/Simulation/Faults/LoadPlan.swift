import PeerLink
import Primitives
import Replication

/// The speed of a run's processors and disks, and its number of idle queues.
struct LoadPlan {
    /// The time that a loop needs for one peer message, log record or change of leader. A real core needs about 20 µs.
    var workCost = Interval.zero
    var idleQueues = 0
    /// The write throughput of each node's disk, in bytes per second. Other nodes have no limit.
    var diskRates: [NodeID: UInt64] = [:]
    /// Whether every write and sync takes exactly the planned time, and no client or thread is slow.
    var isSteady = false
    /// Whether the random clients pause from the first confirm until the final phase, which leaves the disks idle.
    var clientsRest = false
    var limits = LimitPlan()
    var peerLogPositionsInterval = Interval.zero
}

extension FaultPlan {
    /// Draws the plan of a run, and adapts it to the run's options.
    init(_ options: SimulationOptions, _ random: inout SeededRandom) {
        self.init(&random, plant: options.plant)
        if let scenario = options.scenario {
            prepare(for: scenario, seed: options.seed)
        } else if options.leaderKills > 0 {
            prepareForScript()
        } else if options.plant == nil {
            drawLoad(seed: options.seed)
        }
        if options.choosesLayout { drawLayout(options) }
        if let role = options.operatorRole { prepare(for: role, options) }
        if options.hasWorkQueues { drawWorkQueues(options) }
        if options.hasSingleMessages { drawJobQueues(options) }
        drawLimits(options)
        drawRelease(options)
        // A group of one or two members does not survive the damage of its logs.
        if options.streamMemberChanges != nil {
            damage = nil
            misdirection = 0
            diskLoss = nil
            disks = DiskFaults()
        }
        if options.plant != .fixedStallLimit { shard.fit(failureTimeout: options.liveness.minimumFailureTimeout) }
        // With long leases, a partitioned node still holds its lease when the others have noticed the partition.
        if options.plant == .boundBeforeFence || options.plant == .declaredBeforeFence {
            shard.fit(failureTimeout: .seconds(1))
        }
        if options.plant == .unpacedElections { (shard.campaignLimit, shard.sweepLimit) = (1 << 20, 1 << 20) }
        load.idleQueues = options.idleQueues ?? load.idleQueues
        load.workCost = options.workCost ?? load.workCost
    }

    private mutating func drawLimits(_ options: SimulationOptions) {
        var random = SeededRandom(seed: options.seed ^ 0x11_A175_5EED)
        // A rollback needs the peers' saved evidence of the disk's later writes, so such runs save it more often.
        let intervals: [UInt64] = disks.copies == nil ? [500, 5_000] : [100, 100, 1_000]
        load.peerLogPositionsInterval = .milliseconds(random.element(of: intervals) ?? 0)
        if options.isRandom { load.limits = LimitPlan(nodes: nodes, &random) }
    }

    /// Draws from a separate generator, so that these conditions do not change the other faults of a seed.
    private mutating func drawLoad(seed: UInt64) {
        var random = SeededRandom(seed: seed ^ 0x10AD_5EED)
        if random.oneIn(3) { load.workCost = .microseconds(1 + random.next(below: 40)) }
        if random.oneIn(6) && !disks.losesEntries { load.idleQueues = 8 + Int(random.next(below: 24)) }
        if random.oneIn(3) { connectionDrop = .milliseconds(2_000 + random.next(below: 13_000)) }
        if !random.oneIn(4) { shard.leaderReturnDelay = .milliseconds(500 + random.next(below: 2_500)) }
        guard random.oneIn(4) else { return }
        for node in 1...UInt16(nodes) { load.diskRates[NodeID(node)] = 4_000_000 << random.next(below: 7) }
    }
}
