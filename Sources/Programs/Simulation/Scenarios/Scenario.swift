import PeerLink
import Primitives
import Replication

/// A scripted sequence of faults, which takes the place of the random ones.
///
/// The seed still decides the timing and the clients' operations. A run fails unless it reaches the scenario's `goal`.
package enum Scenario: String, CaseIterable, Sendable {
    case massRestart = "mass-restart"
    case massPause = "mass-pause"
    case droppedConnection = "dropped-connection"
    case shortFaults = "short-faults"
    case misplacedLeader = "misplaced-leader"
    case deposedLeader = "deposed-leader"
    case damagedLeader = "damaged-leader"
    case interruptedTransfer = "interrupted-transfer"
    case survivorInTransfer = "survivor-in-transfer"
    case survivorAheadOfMetadata = "survivor-ahead-of-metadata"
    case uncommittedPromotion = "uncommitted-promotion"
    case unreadableSegment = "unreadable-segment"
    case trimmedStream = "trimmed-stream"
    case sharedLog = "shared-log"
    case stalledReplica = "stalled-replica"
    case mqttCutLink = "mqtt-cut-link"
    case mqttIsolatedNode = "mqtt-isolated-node"
    case mqttSlowCommit = "mqtt-slow-commit"
    case mqttAbandoned = "mqtt-abandoned"
    case mqttFullQueue = "mqtt-full-queue"
    case lostZone = "lost-zone"
    case lostNode = "lost-node"
    case growth
    case forgottenCandidacy = "forgotten-candidacy"
    case boundedWaits = "bounded-waits"
    case slowSyncs = "slow-syncs"
    case slowFollowers = "slow-followers"
    case loneWorker = "lone-worker"
    case cutOffMember = "cut-off-member"
    case closedChannels = "closed-channels"
    case largeTransaction = "large-transaction"
    case blockedLetters = "blocked-letters"
    case keptLetters = "kept-letters"
    case movedLetters = "moved-letters"
    case delayedTargets = "delayed-targets"
    case heldCycle = "held-cycle"
    case heldBacklog = "held-backlog"
    case clocksSetBack = "clocks-set-back"
    case followerKeys = "follower-keys"
    case silentSubscribers = "silent-subscribers"
    case abandonedCommit = "abandoned-commit"
    case stalledPublisher = "stalled-publisher"
    case severalCuts = "several-cuts"
    case waitingNode = "waiting-node"
    case durableAutoDelete = "durable-auto-delete"
    case returningSubscribers = "returning-subscribers"
    case alternateExchanges = "alternate-exchanges"
    case repeatedDeclarations = "repeated-declarations"
    case reboots
    case restoredDisk = "restored-disk"
    case restoredMinority = "restored-minority"
    case formerVoter = "former-voter"
    case heldJobs = "held-jobs"
    case fastFailovers = "fast-failovers"
    case damagedTail = "damaged-tail"

    var usesTenant: Bool {
        [.blockedLetters, .delayedTargets, .followerKeys, .silentSubscribers, .abandonedCommit, .stalledPublisher]
            .contains(self) || [.mqttFullQueue, .heldCycle, .heldBacklog, .clocksSetBack].contains(self)
            || self == .keptLetters || self == .movedLetters
            || [.durableAutoDelete, .returningSubscribers, .alternateExchanges, .heldJobs].contains(self)
    }

    var needsLoops: Bool { self == .cutOffMember || self == .closedChannels }

    /// The coverage point that shows that a run has produced the intended situation.
    package var goal: CoveragePoint {
        switch self {
        case .massRestart, .massPause: .overloadedLoop
        case .droppedConnection: .silentConnection
        case .shortFaults: .shortFault
        case .misplacedLeader: .misplacedLeader
        case .deposedLeader: .readAtDeposedLeader
        case .damagedLeader, .damagedTail: .damagedLeader
        case .interruptedTransfer: .interruptedTransfer
        case .survivorInTransfer: .survivorInTransfer
        case .survivorAheadOfMetadata: .survivorAheadOfMetadata
        case .uncommittedPromotion: .uncommittedPromotion
        case .unreadableSegment: .unreadableSegment
        case .trimmedStream: .trimAfterSnapshot
        case .sharedLog: .sharedBlock
        case .stalledReplica: .streamDelivery
        case .mqttCutLink: .mqttAcrossCut
        case .mqttIsolatedNode: .mqttGap
        case .mqttSlowCommit: .mqttRetainedReplaced
        case .mqttAbandoned: .mqttAbandoned
        case .mqttFullQueue: .mqttRefused
        case .lostZone: .suspendedHealing
        case .lostNode: .replacedVoter
        case .growth: .joinedNode
        case .loneWorker: .interruptedWorker
        case .largeTransaction: .discardedTransaction
        case .blockedLetters: .deletedDeadLetter
        case .keptLetters: .blockedDeadLetter
        case .movedLetters: .movedMessage
        case .delayedTargets: .lateBinding
        case .heldCycle, .heldBacklog: .heldForwarding
        case .clocksSetBack: .clockJump
        case .followerKeys: .memoryAlarm
        case .silentSubscribers: .spooledMessage
        case .abandonedCommit: .abandonedCommit
        case .stalledPublisher: .stalledPublisher
        case .severalCuts: .blockedProbe
        case .waitingNode: .waitingNode
        case .durableAutoDelete: .autoDeletedQueue
        case .returningSubscribers: .retakenQueue
        case .alternateExchanges: .publishAfterAnswer
        case .cutOffMember: .publishPastCutMember
        case .closedChannels: .requestAfterClose
        case .forgottenCandidacy: .forgottenCandidacy
        case .reboots: .witnessedReboot
        case .restoredDisk, .restoredMinority: .setAside
        case .formerVoter: .replacedFormerVoter
        case .heldJobs: .reclaimedMessage
        case .boundedWaits, .slowSyncs, .slowFollowers, .repeatedDeclarations, .fastFailovers: .timedRequest
        }
    }

    func play(_ script: Script) throws {
        switch self {
        case .massRestart: try ElectionScenarios(script: script).restartAllNodes()
        case .massPause: try ElectionScenarios(script: script).pauseSurvivor()
        case .shortFaults: try ElectionScenarios(script: script).injectShortFaults()
        case .misplacedLeader: try ElectionScenarios(script: script).misplaceLeader()
        case .deposedLeader: try ElectionScenarios(script: script).readAtDeposedLeader()
        case .forgottenCandidacy: try ElectionScenarios(script: script).crashCandidates()
        case .boundedWaits: try WaitScenarios(script: script).timeRequestsAfterFaults()
        case .slowSyncs: try WaitScenarios(script: script).countSyncsOfFailover()
        case .repeatedDeclarations: try WaitScenarios(script: script).repeatDeclarations()
        case .slowFollowers: try WaitScenarios(script: script).timeQuietQueueBesideBusyOnes()
        case .loneWorker: try WorkerScenarios(script: script).interruptLoneWorkers()
        case .largeTransaction: try TransactionScenarios(script: script).interruptLargeCommits()
        case .blockedLetters: try DeadLetterScenarios(script: script).deleteBlockedDeadLetter()
        case .keptLetters: try BlockedLetterScenarios(script).keepUnroutableLetters()
        case .movedLetters: try BlockedLetterScenarios(script).moveBlockedLetters()
        case .delayedTargets: try DeadLetterScenarios(script: script).delayForStreamAndSuccessor()
        case .heldCycle: try BackupScenarios(script: script).backUpRetryCycle()
        case .heldBacklog: try BackupScenarios(script: script).backUpBlockedDeadLetters()
        case .clocksSetBack: try ClockScenarios(script: script).setClocksBack()
        case .followerKeys: try ClientScenarios(script: script).fillFollowerWithKeys()
        case .silentSubscribers: try ClientScenarios(script: script).pauseManySubscribers()
        case .abandonedCommit: try ClientScenarios(script: script).leaveDuringCommit()
        case .stalledPublisher: try StateScenarios(script: script).stallPublisherDuringBinding()
        case .severalCuts: try LastingCuts(script: script).cutSeveral()
        case .waitingNode: try StateScenarios(script: script).awaitVerification()
        case .durableAutoDelete: try TopologyScenarios(script: script).restartUnderAutoDeleteQueue()
        case .returningSubscribers: try TopologyScenarios(script: script).redeclareDuringCleanUp()
        case .alternateExchanges: try TopologyScenarios(script: script).addAlternatesDuringCut()
        case .cutOffMember: try LoopScenarios(script: script).publishPastCutMember()
        case .closedChannels: try LoopScenarios(script: script).followCloses()
        case .droppedConnection: try NetworkScenarios(script: script).dropConnection()
        case .mqttCutLink: try NetworkScenarios(script: script).separateMQTTGateways()
        case .mqttIsolatedNode: try NetworkScenarios(script: script).isolateMQTTSubscriber()
        case .mqttSlowCommit: try NetworkScenarios(script: script).delayRetainedMessages()
        case .mqttAbandoned: try MQTTScenarios(script: script).abandonSessions()
        case .mqttFullQueue: try MQTTScenarios(script: script).publishToFullQueue()
        case .damagedLeader: try StorageScenarios(script: script).damageLeader()
        case .damagedTail: try StorageScenarios(script: script).damageUncommittedTail()
        case .unreadableSegment: try StorageScenarios(script: script).retireUnreadableSegments()
        case .trimmedStream: try StorageScenarios(script: script).restartAfterTrim()
        case .sharedLog: try StorageScenarios(script: script).losePowerAfterStreamSnapshots()
        case .stalledReplica: try StorageScenarios(script: script).stallStreamFollower()
        case .interruptedTransfer: try MemberScenarios(script: script).electAfterInterruptedTransfers()
        case .survivorInTransfer: try MemberScenarios(script: script).loseMajorityDuringTransfer()
        case .survivorAheadOfMetadata: try MemberScenarios(script: script).loseMajorityDuringMove()
        case .uncommittedPromotion: try MemberScenarios(script: script).checkQuorumDuringPromotion()
        case .reboots: try RestoreScenarios(script).restartWithNodeDown()
        case .restoredDisk: try RestoreScenarios(script).restoreWithNodeDown()
        case .restoredMinority: try RestoreScenarios(script).restoreMinority()
        case .formerVoter: try MemberScenarios(script: script).restartBesideFormerSelf()
        case .heldJobs: try FreezeScenarios(script: script).freezeWorkers()
        case .fastFailovers: try FreezeScenarios(script: script).failLeaders()
        case .growth: try MemberScenarios(script: script).grow()
        case .lostZone: try LastingOutages(script: script).loseZone(around: NodeID(1), confirmLimit: .seconds(2))
        // The first learner and the first free node are both in the wrong zone to replace node 3.
        case .lostNode: try LastingOutages(script: script).lose(NodeID(3))
        }
    }
}

extension PlantedBug {
    /// The scenario that runs with this bug, if random faults do not show it.
    var scenario: Scenario? {
        switch self {
        case .silentConnectionKept: .droppedConnection
        case .fixedStallLimit: .shortFaults
        case .leadershipNotClaimed: .misplacedLeader
        case .unpacedElections: .massPause
        case .leaderGuessed: .cutOffMember
        case .closeConfirmedEarly: .closedChannels
        case .termReused: .forgottenCandidacy
        case .staleMemoryTrusted, .oldCountTrusted, .countRepeated, .stoppedNodeWitnesses, .rollbackForgotten:
            .restoredDisk
        case .minorityWitnesses, .neededNodeSpared: .restoredMinority
        case .strangerLeads: .formerVoter
        case .allLettersRecalled, .floorNotSent, .floorPassesBlocked: .blockedLetters
        case .gapsNotClosed, .unroutableJobDropped: .keptLetters
        case .letterInTransitMoved, .lateCopyStored: .movedLetters
        case .streamNotDelayed, .queueMarkedByName: .delayedTargets
        case .keysCutAlike, .keyCeilingNotSent: .followerKeys
        case .transitNotSaved: .heldBacklog
        case .spooledForEachQueue: .silentSubscribers
        case .reclaimedMessageSettled, .reclaimedMessageCommitted: .heldJobs
        case .commitAbandoned: .abandonedCommit
        case .transactionTorn: .largeTransaction
        case .unrelatedRouteRefused, .topicWaitsAfterPause: .stalledPublisher
        case .partitionHidden: .severalCuts
        case .waitingNodeCounted, .announcementKept: .waitingNode
        case .autoDeleteKeptLocal: .durableAutoDelete
        case .declarationForgotten: .returningSubscribers
        case .leaseKeptAtStop: .boundedWaits
        case .firstEntrySyncedAlone: .slowSyncs
        case .staleRepeatAnswered: .repeatedDeclarations
        case .slowCommitsIgnored: .slowFollowers
        case .damagedLeaderCampaigns: .damagedLeader
        case .unconfirmedRead: .deposedLeader
        case .transferTakenForLoss: .interruptedTransfer
        case .ackBeforeStreamSync: .sharedLog
        case .readersKeptWaiting: .stalledReplica
        case .retainedReadEarly: .mqttSlowCommit
        case .meshGapHidden: .mqttIsolatedNode
        case .abandonedSessionKept: .mqttAbandoned
        case .refusedPublishPassed: .mqttFullQueue
        case .healedDuringPartition, .missedEventsSkipped: .lostZone
        case .absentVoterKept, .votersIgnoreZones, .healingIgnoresZones, .healedByShrinking: .lostNode
        default: nil
        }
    }
}

extension FaultPlan {
    /// Sets the server's default limits and a light load, and then what the scenario needs.
    mutating func prepare(for scenario: Scenario, seed: UInt64) {
        prepareForScript()
        nodes = 3
        queues = 1
        profile = []
        policies = nil
        hasPair = false
        hasMoves = false
        clocks = ClockFaults()
        largestPadding = 256
        backedUpBytes = PeerLinkLimits().backedUpBytes
        shard = ShardConfiguration()
        shard.snapshotThreshold = 32 << 10
        switch scenario {
        case .massRestart, .massPause:
            nodes = seed.isMultiple(of: 2) ? 3 : 5
            // This cost corresponds to about a twentieth of a core.
            load = LoadPlan(workCost: .microseconds(400), idleQueues: 1_200)
            operation = operation * 4
        case .lostZone: prepareForOutage(nodes: 6)
        case .lostNode:
            prepareForOutage(nodes: 7)
            shard.voterReplacementDelay = .seconds(1)
        case .growth:
            choose(nodes: 9, zones: 3)
            layout.joiners = 6
            shard.voterReplacementDelay = .seconds(1)
        case .heldJobs: prepareForTiming(sync: .milliseconds(1))
        case .fastFailovers:
            prepareForTiming(sync: FreezeScenarios.sync)
            // The scenario counts hops by the time that they take.
            (latency, delaysShards, load.clientsRest) = (FreezeScenarios.hop, false, true)
        case .boundedWaits: prepareForTiming(sync: .milliseconds(1))
        case .loneWorker, .largeTransaction: prepareForTiming(sync: .milliseconds(5))
        case .blockedLetters, .delayedTargets, .followerKeys, .silentSubscribers, .abandonedCommit:
            prepareForTiming(sync: .milliseconds(1))
            shard = ShardConfiguration()
            if scenario == .followerKeys { load.limits.memory[NodeID(3)] = ClientScenarios.followerMemory }
        case .keptLetters, .movedLetters:
            prepareForTiming(sync: .milliseconds(1))
            shard = ShardConfiguration()
        case .heldCycle, .heldBacklog, .clocksSetBack: prepareForTiming(sync: .milliseconds(1))
        case .stalledPublisher:
            prepareForTiming(sync: .milliseconds(1))
            load.limits.hasMQTTListener = true
        case .durableAutoDelete, .returningSubscribers, .alternateExchanges: prepareForTiming(sync: .milliseconds(1))
        case .severalCuts, .waitingNode:
            prepareForTiming(sync: .milliseconds(1))
            (nodes, shard.verifiesEveryStart) = (5, scenario == .waitingNode)
        case .slowSyncs, .repeatedDeclarations:
            prepareForTiming(sync: WaitScenarios.slowSync)
            load.clientsRest = true
        case .slowFollowers:
            prepareForTiming(sync: .milliseconds(2))
            shard = ShardConfiguration()
            load.diskRates = [NodeID(2): WaitScenarios.slowRate, NodeID(3): WaitScenarios.slowRate]
        case .mqttAbandoned: load.limits.mqttSessionLength = MQTTScenarios.sessionLength
        case .mqttFullQueue: break
        case .cutOffMember: nodes = 5
        case .damagedLeader, .damagedTail: shard.cacheLimit = 8 << 10
        case .interruptedTransfer: shard.readAhead = 4 << 10
        case .survivorInTransfer:
            shard.readAhead = 4 << 10
            // Only with this fault in the plan does the checker keep the entries that it needs to rewind.
            disks.majority = .seconds(1)
        case .reboots, .restoredDisk: prepareForTiming(sync: .milliseconds(1))
        case .restoredMinority:
            prepareForTiming(sync: .milliseconds(1))
            // Two restored nodes could be the majority of a queue with three replicas.
            (nodes, hasSmallGroups, hasLargeGroups) = (5, false, true)
        case .survivorAheadOfMetadata, .formerVoter:
            nodes = 5
            disks.majority = .seconds(1)
        // Snapshots must be rare, because a follower that is offered one redirects its readers anyway.
        case .stalledReplica: shard = ShardConfiguration()
        case .trimmedStream, .sharedLog: shard.snapshotThreshold = 8 << 10
        case .droppedConnection, .misplacedLeader, .uncommittedPromotion, .unreadableSegment, .mqttCutLink,
            .mqttIsolatedNode, .mqttSlowCommit, .shortFaults, .deposedLeader, .forgottenCandidacy, .closedChannels:
            break
        }
    }

    /// Sets constant disk latencies and a very light load, so that waits can be measured.
    private mutating func prepareForTiming(sync: Interval) {
        self.sync = sync
        (latency, jitter) = (.microseconds(100), .microseconds(100))
        load.isSteady = true
        (operation, burst) = (.seconds(1), 1)
        (freshQueues, leasedQueues, rounds) = (nil, nil, nil)
    }
}
