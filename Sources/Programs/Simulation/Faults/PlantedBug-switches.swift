import Gateway
import Links
import LogStore
import MQTTStore
import PeerLink
import Primitives
import QueueHost
import QuorumQueue
import Raft
import Replication
import StreamLog

// Maps each planted bug to the switch that enables it in the server's code. `PlantedBug.swift` describes each bug.
extension PlantedBug {
    var raftBug: RaftBug? {
        switch self {
        case .commitOldTermByCounting: .countsEarlierTerms
        case .changeBeforeBarrier: .changesBeforeBarrier
        case .twoChangesAtOnce: .changesTwice
        case .learnerCounts: .countsLearners
        case .removedLeaderCountsItself: .countsItselfRemoved
        case .overwrittenWriteCounts: .countsOverwrittenWrites
        case .unwrittenEntryCounts: .countsUnwritten
        case .leaderNotHeldOnTo: .ignoresLeader
        case .noPreVote: .skipsPreVote
        case .termReused: .reusesTerm
        case .unsyncedVoteCounts: .countsUnsyncedVote
        case .matchingEntriesTruncated: .truncatesMatching
        case .unverifiedCommit: .commitsUnverified
        case .blindVote: .votesBlindly
        case .blindAppend: .joinsBlindly
        case .blindTransfer: .transfersBlindly
        case .unconfirmedRead: .readsWithoutEcho
        case .earlyPromotion: .promotesAtOnce
        case .applyBeforeCommit: .appliesUncommitted
        case .snapshotAckBeforeFsync: .installsBeforeDurable
        case .dismissedCopyCounts: .countsDismissed
        case .olderCopyTrusted: .trustsRestarted
        case .strangerLeads: .leadsAsStranger
        default: nil
        }
    }

    var shardBug: ShardBug? {
        switch self {
        case .waitingNodeCounted: .countsWaitingNodes
        case .announcementKept: .keepsAnnouncements
        case .emptyStoreVotes: .acceptsAnyStore
        case .damagedLeaderCampaigns: .campaignsWhileDamaged
        case .slowCommitsIgnored: .ignoresSlowCommits
        case .absentVoterKept: .keepsAbsentVoters
        case .votersIgnoreZones: .choosesVotersWithoutZones
        case .healingIgnoresZones: .healsWithoutZones
        case .healedByShrinking: .healsByShrinking
        case .healedDuringPartition: .healsDuringPartition
        case .missedEventsSkipped: .skipsMissedEvents
        case .learnerLogIgnored: .ignoresLearnerLogs
        case .queueIDsReused: .reusesQueueIDs
        case .emptyReplicaCounted: .settlesAtOnce
        case .survivorsNotHeard: .skipsSurvivorReports
        case .historiesMerged: .mergesHistories
        case .staleMemoryTrusted: .trustsAnyMemory
        case .oldCountTrusted: .trustsOldCounts
        case .countRepeated: .repeatsCounts
        case .stoppedNodeWitnesses: .witnessesAfterStop
        case .minorityWitnesses: .trustsMinorities
        case .neededNodeSpared: .sparesNeededNodes
        // A data directory that has lost records also looks rolled back.
        case .olderCopyTrusted, .lostRecordsVote: .trustsRollbacks
        case .awayDiskRetired: .retiresAtOnce
        default: nil
        }
    }

    var logBug: LogBug? {
        switch self {
        case .compactionBeforeStaging: .compactsBeforeStaging
        case .lateAnswerTrusted: .trustsLateAnswer
        case .firstEntrySyncedAlone: .syncsVotesAlone
        default: nil
        }
    }

    var queueHostBug: QueueHostBug? {
        switch self {
        case .leaseNotSealed: .endsLeasesUnsealed
        case .featureGateRemoved: .ignoresFeatureLevel
        case .spoolDropped: .dropsOrphanedSpools
        case .keysCutAlike: .cutsAllKeysAlike
        case .transitNotSaved: .omitsMessagesInTransit
        default: nil
        }
    }

    var needsLoops: Bool {
        [.answeredForMainLoop, .alarmsKeptOnMainLoop].contains(self) || scenario?.needsLoops == true
    }

    var needsApplications: Bool { self == .delayedMessageDropped || self == .spoolDropped }

    var streamBug: StreamBug? {
        switch self {
        case .snapshotForgetsSequences: .forgetsSequences
        case .snapshotBeforeStreamSync: .snapshotsBeforeSync
        case .ackBeforeStreamSync: .acknowledgesBeforeSync
        case .installWithoutRecords: .installsWithoutRecords
        case .trimTooMuch: .trimsTooMuch
        case .readPastGap: .readsPastGaps
        case .releaseUnverified: .releasesUnverified
        case .readersKeptWaiting: .keepsReadersWaiting
        default: nil
        }
    }

    var transferBug: TransferBug? {
        switch self {
        case .shovelIgnoresRefusal: .ignoresRefusals
        case .shovelForgetsPosition: .forgetsPosition
        case .federationUnbindsEarly: .unbindsEarly
        case .shovelDropsRedelivery: .dropsRedeliveries
        default: nil
        }
    }

    var mqttBug: MQTTBug? {
        switch self {
        case .pubackBeforeStore: .acknowledgesEarly
        case .packetIDsForgotten: .forgetsPacketIDs
        case .pubrelBeforeStore: .releasesEarly
        case .deliveriesRenumbered: .renumbersDeliveries
        case .willsLostWithNode: .losesWills
        case .subackBeforeMesh: .subscribesLocally
        case .claimIgnored: .ignoresClaims
        case .connackBeforeWill: .acceptsBeforeWill
        case .retainedReadEarly: .readsRetainedEarly
        case .meshGapHidden: .hidesGaps
        case .abandonedSessionKept: .keepsAbandonedSessions
        case .refusedPublishPassed: .passesRefusedMessage
        default: nil
        }
    }

    var needsShovels: Bool {
        transferBug != nil || [.shovelRepeatStored, .refusedMessageOvertaken, .oldShovelConsumerKept].contains(self)
    }

    var linkBug: PeerLinkBug? { self == .lateConnectionOpens ? .opensLateConnections : nil }

    var brokerBug: BrokerBug? {
        switch self {
        case .unrelatedRouteRefused: .refusesForAnyRoute
        case .topicWaitsAfterPause: .waitsAfterEveryPause
        case .partitionHidden: .hidesPartitions
        case .staleRepeatAnswered: .repeatsUnconfirmed
        case .unboundBeforeFence: .removesUnfenced
        case .alarmedNodeChosen: .placesOnAlarmedNodes
        case .alarmsKeptOnMainLoop: .keepsAlarmsOnMainLoop
        case .leaderGuessed: .guessesLeader
        case .closeConfirmedEarly: .confirmsCloseEarly
        case .oldMetadataTrusted: .trustsOwnMetadata
        case .refusalForgotten: .forgetsRefusals
        case .settledBeforeStored: .settlesBeforeStored
        case .buriedEarly: .buriesEarly
        case .lettersRenumbered: .renumbersLetters
        case .refusedLetterSettled: .settlesRefusedLetters
        case .deletionNotSealed: .deletesUnsealed
        case .autoDeleteKeptLocal: .keepsAutoDeleteLocal
        case .declarationForgotten: .forgetsDeclarations
        case .answeredByOne: .answersAlone
        case .answeredForMainLoop: .reportsForMainLoop
        case .metadataLeaseIgnored: .ignoresLease
        case .declaredBeforeFence: .declaresUnfenced
        case .boundBeforeFence: .bindsUnfenced
        case .staleRouteConfirmed: .confirmsStaleRoutes
        case .receiptBeforeConfirm: .writesReceiptsEarly
        case .ackAcrossSubscriptions: .settlesOtherSubscriptions
        case .linkCreditIgnored: .ignoresCredit
        case .acceptedBeforeStore: .acceptsEarly
        case .drainedWithoutQueue: .drainsEarly
        case .committedDespiteRefusal: .commitsDespiteRefusal
        case .committedAfterTimeout: .commitsRevokedDeliveries
        case .delayedMessageDropped: .dropsDueMessages
        case .floorNotSent: .sendsNoFloor
        case .gapsNotClosed: .closesNoGaps
        case .unroutableJobDropped: .dropsUnroutableJobs
        case .keyCeilingNotSent: .keepsKeyCeilingToItself
        case .spooledForEachQueue: .spoolsEachCopy
        case .reclaimedMessageCommitted: .ignoresReclaims
        case .commitAbandoned: .abandonsCommits
        case .transactionTorn: .stagesNoTransactions
        case .streamNotDelayed: .delaysNothingForStreams
        case .queueMarkedByName: .marksQueuesByName
        default: nil
        }
    }

    var needsSTOMP: Bool { self == .receiptBeforeConfirm || self == .ackAcrossSubscriptions }

    var needsTransactions: Bool { self == .committedDespiteRefusal || self == .committedAfterTimeout }

    var needsAMQP10: Bool { [.linkCreditIgnored, .acceptedBeforeStore, .drainedWithoutQueue].contains(self) }

    /// Whether the bug is in the gateway or the queue host, and so needs the full client workload.
    var isAboveQueues: Bool { brokerBug != nil || self == .leaseNotSealed }

    func queueBug(of node: NodeID) -> QueueBug? {
        switch self {
        case .dictionaryOrder: .servesByHash(seed: UInt64(node.rawValue) << 32)
        case .resentCommandsRepeated: .repeatsNewest
        case .expiredSessionRevived: .opensUnknownSessions
        case .shovelRepeatStored: .storesRepeatsOfLinks
        case .refusedMessageOvertaken: .letsLinksOvertake
        case .oldShovelConsumerKept: .keepsOldLinkConsumers
        default: workQueueBug ?? deadLetterBug
        }
    }

    var deadLetterBug: QueueBug? {
        switch self {
        case .allLettersRecalled: .recallsAllLetters
        case .floorPassesBlocked: .floorPassesBlockedLetters
        case .letterInTransitMoved: .recallsLettersInTransit
        case .reclaimedMessageSettled: .settlesReclaimed
        case .lateCopyStored: .acceptsReplacedForwarders
        default: nil
        }
    }

    var workQueueBug: QueueBug? {
        switch self {
        case .retryFreesSlot: .retryFreesSlot
        case .redeliveriesAreFree: .redeliveriesAreFree
        case .getIgnoresPause: .getIgnoresPause
        default: singleMessageBug
        }
    }

    var singleMessageBug: QueueBug? {
        switch self {
        case .deliveryKeepsKey: .deliveryKeepsKey
        case .lapsedReservationLost: .lapsedReservationIsLost
        default: nil
        }
    }
}
