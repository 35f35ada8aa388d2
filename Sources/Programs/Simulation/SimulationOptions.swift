import PeerLink
package import Primitives

/// The parameters of one run. Equal options give identical runs on every machine. The initializer also turns on the
/// options that the planted bug or the scenario needs.
package struct SimulationOptions: Sendable {
    package var seed: UInt64
    /// How long the faults and the load last. The final phase follows after that.
    package var duration: Interval
    package var plant: PlantedBug?
    /// Whether the damaged node may permanently lose log records, and with them its vote.
    package var losesRecords: Bool
    /// Adds streams, and a queue that keeps a history of acknowledged messages.
    package var hasStreams: Bool
    package var hasShovels: Bool
    package var hasMQTT: Bool
    package var hasAMQP10: Bool
    /// Adds clients that move messages in AMQP 1.0 and STOMP transactions.
    package var hasTransactions: Bool
    /// Gives the queues message groups and delivery limits, and pauses them.
    package var hasWorkQueues: Bool
    /// Adds job keys to the work queues, and an operator who edits single messages.
    package var hasSingleMessages: Bool
    /// Adds the `Applications`. One in three plain runs (`isPlain`) has them without this option.
    package var hasApplications: Bool
    /// Starts with the previous release, and upgrades it. One in six plain runs does so without this option.
    package var hasMixedReleases: Bool
    /// The runbooks that an operator follows in this run; nil if there is no operator.
    let operatorRole: OperatorRole?
    /// If it is above 0, the only fault is that the first queue's leader is killed this many times. The run then lasts
    /// as long as that takes, and at least `duration`.
    package var leaderKills: Int
    /// The numbers of shards and of event loops. One process in four starts with a random smaller number.
    package var shards: Int
    package var loops: Int
    /// The longest delay of a task that one event loop sends to another.
    let loopDelay: Interval
    /// The range from which the seed chooses the number of nodes. This or `zones` adds the faults of `ClusterLayout`.
    package var nodes: ClosedRange<Int>?
    /// The number of zones, or 0 for none. If only `nodes` is set, the seed decides.
    package var zones: Int?
    /// A script that replaces all other faults. The run lasts as long as it takes, and at least `duration`.
    package let scenario: Scenario?
    /// The number of queues without clients; nil lets the seed or the scenario decide.
    package var idleQueues: Int?
    /// The time that a loop needs for one unit of work; nil lets the seed or the scenario decide.
    package var workCost: Interval?
    package var traceLine: (@Sendable (String) -> Void)?

    package init(
        seed: UInt64, duration: Interval = .seconds(60), plant: PlantedBug? = nil, losesRecords: Bool = false,
        hasStreams: Bool = false, hasShovels: Bool = false, hasMQTT: Bool = false, hasAMQP10: Bool = false,
        hasTransactions: Bool = false, hasWorkQueues: Bool = false, hasSingleMessages: Bool = false,
        hasApplications: Bool = false, hasMixedReleases: Bool = false, hasOperator: Bool = false,
        leaderKills: Int = 0, shards: Int? = nil, loops: Int? = nil, nodes: ClosedRange<Int>? = nil, zones: Int? = nil,
        scenario: Scenario? = nil, idleQueues: Int? = nil,
        workCost: Interval? = nil, traceLine: (@Sendable (String) -> Void)? = nil
    ) {
        self.seed = seed
        self.duration = duration
        self.plant = plant
        self.losesRecords = losesRecords || plant == .lostRecordsVote
        self.hasStreams =
            hasStreams || plant?.needsStreams == true
            || [.trimmedStream, .sharedLog, .stalledReplica].contains(scenario)
        self.hasShovels = hasShovels || plant?.needsShovels == true
        self.hasMQTT =
            hasMQTT || plant?.needsMQTT == true
            || [.mqttCutLink, .mqttIsolatedNode, .mqttSlowCommit, .mqttAbandoned, .mqttFullQueue].contains(scenario)
        self.hasAMQP10 = hasAMQP10 || plant?.needsAMQP10 == true
        self.hasTransactions = hasTransactions || plant?.needsTransactions == true
        self.hasSingleMessages = hasSingleMessages || plant?.needsSingleMessages == true
        self.hasWorkQueues = hasWorkQueues || hasSingleMessages || plant?.needsWorkQueues == true
        self.hasApplications = hasApplications || plant?.needsApplications == true
        self.hasMixedReleases = hasMixedReleases || plant == .featureGateRemoved
        self.leaderKills = leaderKills
        var random = SeededRandom(seed: seed ^ 0x100F_5EED)
        func drawCount(oneIn odds: UInt64) -> Int { random.oneIn(odds) ? 2 + Int(random.next(below: 3)) : 1 }
        let drawn = (
            loops: drawCount(oneIn: plant?.needsLoops == true || scenario?.needsLoops == true ? 1 : 2),
            shards: drawCount(oneIn: 3)
        )
        self.loops = loops ?? drawn.loops
        self.shards = shards ?? drawn.shards
        loopDelay = .milliseconds(1 + random.next(below: 30))
        operatorRole = plant?.operatorRole ?? (hasOperator ? OperatorRole(seed: seed) : nil)
        self.nodes = nodes ?? operatorRole.map { _ in plant == nil ? 3...7 : 4...4 }
        self.zones = zones
        self.scenario = scenario ?? plant?.scenario
        self.idleQueues = idleQueues
        self.workCost = workCost
        self.traceLine = traceLine
    }

    /// Whether the seed is free to choose all faults and limits.
    var isRandom: Bool { plant == nil && scenario == nil && leaderKills == 0 }

    /// Whether no option asks for particular workloads or nodes.
    var isPlain: Bool {
        let additions = [hasStreams, hasShovels, hasMQTT, hasAMQP10, hasTransactions, hasWorkQueues, hasApplications]
        return isRandom && !choosesLayout && !additions.contains(true)
    }

    var choosesLayout: Bool { scenario == nil && (nodes != nil || zones != nil) }

    /// Random runs with one shard have more frequent heartbeats and a longer timeout than a server has by default.
    var liveness: LivenessConfiguration {
        guard shards > 1 || scenario != nil || choosesLayout else { return LivenessConfiguration() }
        return LivenessConfiguration(
            timeout: scenario == .shortFaults ? .seconds(4 + seed % 4) : LivenessConfiguration.defaultTimeout)
    }
}

package struct SimulationFailure: Hashable, Sendable {
    package var invariant: String
    package var detail: String
    package var time: Instant
}

package struct SimulationResult: Sendable {
    package var seed: UInt64
    package var nodes: Int
    package var queues: Int
    package var hash: UInt64
    package var operations: UInt64
    package var elections: UInt64
    package var crashes: UInt64
    package var snapshotsTaken: UInt64
    package var snapshotsInstalled: UInt64
    package var segmentsRetired: UInt64
    /// Damaged entries that were fetched from other nodes.
    package var repairs: UInt64
    package var confirmed: UInt64
    package var events: UInt64
    package var simulated: Interval
    package var coverage: Coverage
    /// The first violated invariant; nil if all held.
    package var failure: SimulationFailure?
}
