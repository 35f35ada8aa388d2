import AMQP
import Primitives
import Replication
import Topology

/// The faults of a run and their frequencies. Each seed draws its own subset (swarm testing, Groce et al. 2012), so
/// that some seeds concentrate on one fault and others combine all of them.
struct FaultPlan {
    /// The mean time between two crashes; nil for never. The other optional intervals work the same way.
    var crash: Interval?
    var crashAll: Interval?
    var pause: Interval?
    var loopStall: Interval?
    var partition: Interval?
    var linkReset: Interval?
    var slowDisk: Interval?
    var slowLink: Interval?
    /// A structure on one node's disk is corrupted; see `FaultAtlas`.
    var damage: Interval?
    /// Whether damage includes overwritten and unreadable sectors, besides flipped bits.
    var hasUnreadableSectors = false
    /// One in this many writes of the damaged node is misdirected; 0 for none.
    var misdirection: UInt64 = 0
    var readErrors: Interval?
    var syncFailure: Interval?
    var diskStall: Interval?
    /// Power fails between two operations on a disk.
    var powerLoss: Interval?
    /// The relative frequencies of damage to footers, headers, the identity file, entries and any log frame.
    var damageWeights: [UInt64] = []
    var fullDisk: Interval?
    var diskLoss: Interval?
    /// A member is removed from its group and added again.
    var memberRemoval: Interval?
    /// An operator moves a queue to other nodes. This happens only in clusters of more than three.
    var move: Interval?
    /// A process stops gracefully, after transferring its leaderships.
    var stop: Interval?
    var transfer: Interval?
    var clocks = ClockFaults()
    /// A data connection silently drops all further packets, while heartbeats still arrive.
    var connectionDrop: Interval?
    /// One in this many new leaders gets a fault soon after its election; 0 for none.
    var newLeaderFaultOdds: UInt64 = 0
    /// A new leader's messages are dropped, and its node fails at its first commit, so that the replicas' logs diverge.
    var divergesLogs = false
    var wrongNodeID: Interval?
    /// Two nodes exchange heartbeats, but cannot open a data connection.
    var dataLinkPartition: Interval?
    /// An operator stops a node when `check quorum` allows it, often during a `dataLinkPartition`.
    var maintenance: Interval?
    /// A queue's replica is removed from a node and added again, while that node gets no metadata updates.
    var readmission: Interval?
    /// `MetadataRounds` creates and deletes the same metadata objects through changing nodes.
    var rounds: Interval?
    /// Queues are declared through one node, published to through another, and deleted.
    var freshQueues: Interval?
    var leasedQueues: Interval?
    var policies: Interval?
    /// Whether an exchange routes some messages to both `q1` and `q2`.
    var hasPair = false
    /// Whether a `QueueMover` moves the messages of `q2` to `q1` in transactions.
    var hasMoves = false
    var disks = DiskFaults()
    /// The Raft messages per thousand that are dropped, duplicated or reordered.
    var rawLoss: UInt64 = 0
    /// The messages per thousand between queue clients and leaders that are dropped, duplicated or reordered.
    var clientLoss: UInt64 = 0

    /// The latencies of a healthy disk and network.
    var write = Interval.microseconds(20)
    var sync = Interval.microseconds(100)
    var latency = Interval.microseconds(50)
    var jitter = Interval.microseconds(50)
    /// Whether the connection of one shard sometimes falls up to 5 ms behind the others.
    var delaysShards = true
    /// The bytes in flight at which a peer link applies backpressure.
    var backedUpBytes = 8 << 20

    var layout = ClusterLayout()
    var nodes: Int {
        get { layout.nodes }
        set { layout.nodes = newValue }
    }
    /// In larger clusters, small groups have three members and large ones five. A run may have both.
    var hasSmallGroups = false
    var hasLargeGroups = true
    var shard = ShardConfiguration()
    var load = LoadPlan()
    var queues = 1
    /// The arguments and client behaviour of each queue; empty if all queues are plain.
    var profile: [QueueProfile] = []
    var largestPadding: UInt64 = 256
    /// The number of requests for message counts in a thousand client operations.
    var reads: UInt64 = 30
    /// Mean time between two bursts of client operations of one node.
    var operation = Interval.milliseconds(32)
    /// The largest number of operations in a burst. It is 1 for clients that wait for each answer.
    var burst: UInt64 = 1

    var featureLevel = FeatureLevel.newest

    var hasNoDiskFaults: Bool { damage == nil && diskLoss == nil && disks == DiskFaults() }
    /// Whether the plan has faults that affect one disk at a time, until its node has fully recovered.
    var hasSingleDiskFaults: Bool { damage != nil || diskLoss != nil || disks.away != nil || disks.copies != nil }

    func profile(of queue: String) -> QueueProfile {
        guard let number = Int(queue.dropFirst()), number >= 1, number <= profile.count else { return .plain }
        return profile[number - 1]
    }

    var hasDeadLetters: Bool { policies != nil || profile.contains { $0.arguments["x-dead-letter-exchange"] != nil } }

    /// Whether a `QueueMover` empties the queue. Messages over the delivery limit must not fill its target for ever.
    func isMoved(_ queue: String) -> Bool {
        guard hasMoves, queue == "q2" else { return false }
        let target = profile(of: "q1").arguments
        return target["x-max-length"] == nil || target["x-dead-letter-exchange"] != nil
    }

    func replicaCount(of queue: String) -> Int? {
        guard nodes > 3 else { return nil }
        let isSmall = hasSmallGroups && (!hasLargeGroups || queue.utf8.last.map { $0 % 2 == 0 } ?? true)
        return isSmall ? nil : min(nodes, 5)
    }

    init(_ random: inout SeededRandom, plant: PlantedBug?) {
        func optionalInterval(_ chance: UInt64, _ low: UInt64, _ high: UInt64) -> Interval? {
            let value = Interval.milliseconds(low + random.next(below: high - low))
            return random.next(below: 100) < chance ? value : nil
        }
        crash = optionalInterval(65, 1_500, 15_000)
        crashAll = optionalInterval(30, 8_000, 30_000)
        pause = optionalInterval(45, 2_000, 15_000)
        loopStall = optionalInterval(25, 3_000, 15_000)
        partition = optionalInterval(55, 1_500, 12_000)
        linkReset = optionalInterval(50, 300, 8_000)
        slowDisk = optionalInterval(40, 2_000, 12_000)
        slowLink = optionalInterval(40, 2_000, 12_000)
        if random.oneIn(2) { newLeaderFaultOdds = 1 + random.next(below: 4) }
        divergesLogs = newLeaderFaultOdds > 0 && random.oneIn(2)
        if random.oneIn(3) { rawLoss = 1 + random.next(below: 60) }
        if random.oneIn(5) { clientLoss = 1 + random.next(below: 20) }
        write = .microseconds(5 + random.next(below: 50))
        sync = .microseconds(60 + random.next(below: random.oneIn(3) ? 8_000 : 400))
        latency = .microseconds(20 + random.next(below: random.oneIn(3) ? 3_000 : 100))
        jitter = .microseconds(20 + random.next(below: random.oneIn(3) ? 4_000 : 100))
        if random.oneIn(3) {
            backedUpBytes = 2_048 << random.next(below: 8)
            shard.tickBytesLimit = backedUpBytes
            shard.applyLimit = backedUpBytes / 512
        }
        if random.oneIn(2) { shard.cacheLimit = 8 << (10 + random.next(below: 5)) }
        shard.entriesInFlightLimit = 1 + Int(random.next(below: 12))
        shard.sessionExpiry = .milliseconds(500 + random.next(below: random.oneIn(2) ? 3_000 : 60_000))
        if random.oneIn(3) { shard.readAhead = 4 << (10 + random.next(below: 6)) }
        if random.oneIn(2) { shard.readBackLimit = 4 << (10 + random.next(below: 8)) }
        shard.snapshotThreshold = 2 << (10 + random.next(below: 6))
        shard.obsoleteLogLimit = 4 * shard.snapshotThreshold
        damage = optionalInterval(50, 50, 3_000)
        hasUnreadableSectors = random.oneIn(2)
        if damage != nil && random.oneIn(2) { misdirection = 50 << random.next(below: 6) }
        readErrors = optionalInterval(40, 50, 3_000)
        syncFailure = optionalInterval(30, 3_000, 20_000)
        diskStall = optionalInterval(30, 3_000, 15_000)
        queues = 1 + Int(random.next(below: 4))
        if random.oneIn(4) { largestPadding = 16 << (10 + random.next(below: 3)) }
        if random.oneIn(2) { shard.inlineStateLimit = 0 }
        damageWeights = (0..<5).map { _ in random.next(below: 10) }
        powerLoss = optionalInterval(40, 1_000, 8_000)
        fullDisk = optionalInterval(40, 2_000, 12_000)
        if random.oneIn(3) { shard.backlogLimit = 4_096 << random.next(below: 8) }
        diskLoss = optionalInterval(40, 1_000, 10_000)
        memberRemoval = optionalInterval(40, 200, 4_000)
        burst = 1 + random.next(below: 12)
        operation = Interval(nanoseconds: operation.nanoseconds * (burst + 1) / 2)
        stop = optionalInterval(40, 2_000, 12_000)
        transfer = optionalInterval(40, 100, 3_000)
        if random.oneIn(3) { reads = 300 }
        clocks.jump = optionalInterval(60, 500, 10_000)
        if random.oneIn(3) { clocks.largestSkew = 400 * 86_400_000 }
        if random.oneIn(4) {
            nodes = 5
            hasSmallGroups = !random.oneIn(3)
            hasLargeGroups = !hasSmallGroups || random.oneIn(2)
            move = optionalInterval(60, 200, 8_000)
            readmission = optionalInterval(50, 1_000, 8_000)
        }
        clocks.mayBeSlow = random.oneIn(3)
        wrongNodeID = optionalInterval(20, 2_000, 15_000)
        dataLinkPartition = optionalInterval(30, 1_000, 10_000)
        maintenance = optionalInterval(15, 5_000, 25_000)
        rounds = optionalInterval(50, 50, 500)
        if random.oneIn(3) { shard.reconciliationLimit = 1 + Int(random.next(below: 3)) }
        let disks = DiskFaults(&random)
        if plant == nil {
            apply(disks)
        } else {
            // A planted bug gets these faults only if it needs them.
            wrongNodeID = nil
            dataLinkPartition = nil
            maintenance = nil
            readmission = nil
            rounds = nil
            clocks.mayBeSlow = false
        }
        freshQueues = optionalInterval(50, 20, 500)
        policies = optionalInterval(40, 20, 500)
        hasPair = queues > 1 && random.oneIn(3)
        hasMoves = queues > 1 && random.oneIn(3)
        // Acknowledged changes may be lost with a majority of the disks.
        if disks.losesEntries || !(plant?.isAboveQueues ?? true) {
            freshQueues = nil
            policies = nil
            hasPair = false
            hasMoves = false
        }
        if plant == .settledBeforeStored {
            queues = max(queues, 2)
            hasMoves = true
        }
        if random.oneIn(4) { queues = 5 + Int(random.next(below: 8)) }
        if !random.oneIn(4) { profile = (0..<queues).map { _ in QueueProfile(&random) } }
        if hasMoves && !profile.isEmpty {
            if profile.count > 1 { profile[1].isExclusive = false }
            // The target of the moves may be full at times, but never permanently.
            profile[0].arguments["x-max-length"] = random.oneIn(2) ? .int64(8) : nil
            profile[0].arguments["x-max-length-bytes"] = nil
        }
        // Bugs below the gateway show sooner without queue arguments, as every message then stays until consumed.
        if !(plant?.isAboveQueues ?? true) { profile = [] }
        // The total load does not depend on the number of nodes.
        operation = Interval(nanoseconds: operation.nanoseconds * UInt64(nodes) / 3)
        if plant == nil { leasedQueues = freshQueues }
        switch plant {
        case .refusedLetterSettled where !disks.losesEntries: policies = .milliseconds(20)
        case .leaseNotSealed: leasedQueues = .milliseconds(20)
        case .oldMetadataTrusted, .deletionNotSealed, .answeredForMainLoop: freshQueues = .milliseconds(50)
        case .metadataLeaseIgnored, .declaredBeforeFence:
            nodes = 5
            freshQueues = .milliseconds(50)
        case .boundBeforeFence, .staleRouteConfirmed:
            // `BindingRounds` partitions a node only while the cluster has no other fault.
            prepareForScript()
            for fault in [\FaultPlan.crash, \.crashAll, \.pause, \.partition, \.linkReset, \.powerLoss, \.stop] {
                self[keyPath: fault] = nil
            }
            freshQueues = .milliseconds(50)
        case .compactionBeforeStaging: sync = .milliseconds(8)
        case .spoolDropped:
            prepareForScript()
            shard.sessionExpiry = .seconds(60)
            for fault in [\FaultPlan.crash, \.crashAll, \.powerLoss, \.stop] { self[keyPath: fault] = nil }
        case .answeredByOne:
            freshQueues = .milliseconds(20)
            latency = .milliseconds(3)
        case .lateConnectionOpens:
            partition = .seconds(2)
            damage = nil
        case .readPastGap: damage = .milliseconds(200)
        case .blindTransfer: transfer = transfer ?? .milliseconds(300)
        case .lostRecordsVote:
            nodes = 3
            move = nil
            damage = damage ?? .seconds(3)
            crash = .milliseconds(800)
        case .failedSyncRetried:
            syncFailure = .seconds(1)
            damage = nil
            misdirection = 0
        case .expiredSessionRevived:
            partition = .seconds(2)
            shard.sessionExpiry = .milliseconds(500)
        case .emptyStoreVotes: diskLoss = .milliseconds(500)
        case .changeBeforeBarrier, .twoChangesAtOnce, .learnerCounts, .removedLeaderCountsItself, .earlyPromotion:
            memberRemoval = memberRemoval ?? .milliseconds(500)
        case .dismissedCopyCounts:
            nodes = 5
            hasSmallGroups = true
            hasLargeGroups = false
            readmission = .milliseconds(500)
        case .olderCopyTrusted, .incarnationReused: apply(DiskFaults(copies: .milliseconds(500)))
        case .historiesMerged:
            nodes = 3
            move = nil
            apply(DiskFaults(unwitnessedCopies: .seconds(1)))
        case .awayDiskRetired: apply(DiskFaults(away: .milliseconds(500), losesAnother: true))
        case .survivorsNotHeard:
            nodes = 5
            apply(DiskFaults(majority: .seconds(5)))
        default: break
        }
    }

    private mutating func apply(_ disks: DiskFaults) {
        self.disks = disks
        guard disks.needsIntactDisks else { return }
        damage = nil
        misdirection = 0
        diskLoss = nil
        // A group with two voters has no majority without the restored one.
        if disks.snapshots != nil { (memberRemoval, readmission) = (nil, nil) }
        // Small messages save memory: the checker keeps all entries, so that it can rewind to the surviving ones.
        if disks.losesEntries { largestPadding = 256 }
    }
}

struct ClockFaults {
    /// The mean time between two jumps of a clock, forward or back; nil for never.
    var jump: Interval?
    /// The largest skew of a clock that jumps ahead, in milliseconds.
    var largestSkew: UInt64 = 60_000
    /// Whether clocks may be up to an hour behind, especially those of replacement machines.
    var mayBeSlow = false
}

/// Faults of whole disks, other than the loss of a single disk. A seed has at most one kind.
struct DiskFaults: Equatable {
    /// A node starts on an empty disk because its own is not mounted. Its own disk returns later.
    var away: Interval?
    /// While one disk is unmounted, another is permanently lost.
    var losesAnother = false
    /// A disk is rolled back to an older copy.
    var copies: Interval?
    /// An operator replaces all disks in turn, as the health checks allow.
    var renewal: Interval?
    /// A majority of the disks is permanently lost.
    var majority: Interval?

    /// A disk is rolled back while the only node that could detect the rollback is down.
    var unwitnessedCopies: Interval?
    /// A disk is restored from a snapshot at any moment, with any nodes down.
    var snapshots: Interval?
    var areAllRestored = false

    var losesEntries: Bool { majority != nil || unwitnessedCopies != nil || areAllRestored }
    /// Whether these faults exclude disk damage and the loss of single disks.
    var needsIntactDisks: Bool { losesAnother || renewal != nil || snapshots != nil || losesEntries }
}

extension DiskFaults {
    init(_ random: inout SeededRandom) {
        let choice = random.next(below: 10)
        let mean = Interval.milliseconds(500 + random.next(below: random.oneIn(2) ? 2_000 : 10_000))
        switch choice {
        case 0...1:
            away = mean
            losesAnother = random.oneIn(2)
        case 2: copies = mean
        case 3: renewal = mean / 4
        case 4: majority = mean + .seconds(10)
        case 5: unwitnessedCopies = mean
        case 6: snapshots = mean / 4
        default: break
        }
    }
}
