import Primitives

extension PlantedBug {
    /// The invariant that this bug violates, by the name that its check reports.
    package var invariant: String {
        switch self {
        case .silentConnectionKept: "bounded failover"
        case .fixedStallLimit: "short faults cause no election"
        case .unpacedElections: "overload ends"
        case .damagedLeaderCampaigns: "a damaged leader gives way"
        case .leadershipNotClaimed: "liveness"
        case .voteNotPersisted, .ackBeforeFsync, .damageCut, .overwrittenWriteCounts,
            .snapshotAckBeforeFsync, .termNotPersisted, .relocationBeforeFsync, .unsyncedVoteCounts:
            "durable ⊇ acknowledged"
        case .termReused: "one candidacy per term"
        case .firstEntrySyncedAlone, .slowCommitsIgnored, .leaseKeptAtStop: WaitScenarios.invariant
        case .commitOldTermByCounting: "commit rule"
        case .snapshotForgetsSessions, .snapshotForgetsDeliveries, .dictionaryOrder, .snapshotForgetsSequences:
            "equal states"
        case .liveEntryDropped: "live entries"
        case .footerBeforeData: "log store"
        case .pageCacheTrusted, .directoryNotSynced, .failedSyncRetried: "recovery"
        case .blindAppend: "log matching"
        case .transferTakenForLoss: "a crash costs no vote"
        case .changeBeforeBarrier: "change after commit"
        case .twoChangesAtOnce: "one change at a time"
        case .learnerCounts, .removedLeaderCountsItself, .unwrittenEntryCounts, .dismissedCopyCounts: "commit quorum"
        // Groups still count the lost data directory as a voter, so they never admit its replacement.
        case .emptyStoreVotes: "liveness"
        case .leaderNotHeldOnTo, .noPreVote: "elections have a cause"
        case .matchingEntriesTruncated: "acknowledged entries stay"
        case .unverifiedCommit: "state machine safety"
        case .blindVote, .blindTransfer, .olderCopyTrusted, .lostRecordsVote: "leader completeness"
        case .unconfirmedRead: "reads are fresh"
        case .earlyPromotion: "promotion"
        case .applyBeforeCommit: "apply after commit"
        case .resentCommandsRepeated: "dedup"
        case .expiredSessionRevived: "exclusive assignment"
        case .incarnationReused: "incarnations"
        case .awayDiskRetired: "retirement"
        case .survivorsNotHeard: "longest survivor"
        case .ownClockCounts: "the cluster's time"
        case .oldMetadataTrusted, .ackAcrossSubscriptions: "no surprise"
        case .refusalForgotten, .receiptBeforeConfirm, .acceptedBeforeStore: "confirm after commit"
        case .settledBeforeStored: "transactions"
        case .buriedEarly, .refusedLetterSettled: "no loss"
        case .deletionNotSealed: "conditional deletions"
        case .leaseNotSealed: "queues in use stay"
        case .staleMemoryTrusted, .oldCountTrusted, .countRepeated, .stoppedNodeWitnesses, .minorityWitnesses,
            .neededNodeSpared,
            .rollbackForgotten:
            RestoreScenarios.invariant
        case .strangerLeads: "election"
        case .historiesMerged: "histories never merge"
        case .answeredByOne, .answeredForMainLoop: "answers hold"
        case .metadataLeaseIgnored, .declaredBeforeFence: "declarations hold"
        case .boundBeforeFence, .staleRouteConfirmed, .staleRepeatAnswered: "answers hold"
        case .lateConnectionOpens: "older copies"
        case .snapshotBeforeStreamSync, .ackBeforeStreamSync, .installWithoutRecords: "durable stream files"
        case .trimTooMuch: "stream retention"
        case .readPastGap: "stream offsets"
        case .releaseUnverified: "last copy"
        case .readersKeptWaiting: "consumer progress"
        case .shovelRepeatStored, .shovelForgetsPosition: "links move once"
        case .refusedMessageOvertaken, .oldShovelConsumerKept: "links keep order"
        case .shovelIgnoresRefusal, .shovelAnchorAcknowledged, .federationUnbindsEarly: "links lose nothing"
        case .pubackBeforeStore: "MQTT loses nothing"
        case .packetIdsForgotten: "MQTT QoS 2"
        case .pubrelBeforeStore: "MQTT QoS 2"
        case .deliveriesRenumbered: "MQTT packet identifiers"
        case .willsLostWithNode: "MQTT wills"
        case .subackBeforeMesh: "MQTT subscriptions"
        case .claimIgnored: "one MQTT connection"
        case .connackBeforeWill: "MQTT will order"
        case .retainedReadEarly: "MQTT retained messages"
        case .meshGapHidden: "MQTT subscriptions"
        case .abandonedSessionKept: MQTTScenarios.abandonedInvariant
        case .refusedPublishPassed: "MQTT order"
        case .linkCreditIgnored: "link credit"
        case .drainedWithoutQueue: "drains"
        case .committedDespiteRefusal: "commits store every message"
        case .committedAfterTimeout: "commits settle every delivery"
        case .retryFreesSlot: "group slots"
        case .redeliveriesAreFree: "delivery rates"
        case .getIgnoresPause: "pauses"
        case .deliveryKeepsKey: "job keys"
        case .lettersRenumbered: "dead letters arrive once"
        case .lapsedReservationLost: "no loss"
        case .absentVoterKept: "metadata voters"
        case .votersIgnoreZones: "metadata voters"
        case .healingIgnoresZones: "healing keeps fault tolerance"
        case .healedByShrinking: "healing keeps fault tolerance"
        case .healedDuringPartition: "no healing in a partition"
        case .missedEventsSkipped: "zone loss"
        case .learnerLogIgnored: "leader completeness"
        case .queueIdsReused: OperatorChecks.uniqueIDs
        case .emptyReplicaCounted: OperatorChecks.trueTolerance
        case .alarmedNodeChosen, .alarmsKeptOnMainLoop: OperatorChecks.placement
        case .leaderGuessed: LastingCuts.invariant
        case .closeConfirmedEarly: LoopScenarios.closeInvariant
        case .allLettersRecalled: DeadLetterScenarios.recallInvariant
        case .floorNotSent: "dead letters arrive once"
        case .floorPassesBlocked, .unroutableJobDropped: "no loss"
        case .gapsNotClosed: BlockedLetterScenarios.stateInvariant
        case .letterInTransitMoved, .lateCopyStored: BlockedLetterScenarios.placeInvariant
        case .keysCutAlike: ClientScenarios.keyInvariant
        case .keyCeilingNotSent: "memory"
        case .transitNotSaved: BackupScenarios.invariant
        case .spooledForEachQueue: ClientScenarios.spoolInvariant
        case .reclaimedMessageSettled, .reclaimedMessageCommitted: FreezeScenarios.reclaimInvariant
        case .commitAbandoned: ClientScenarios.commitInvariant
        case .transactionTorn: TransactionScenarios.invariant
        case .unrelatedRouteRefused: RefusalCheck.invariant
        case .topicWaitsAfterPause: WaitScenarios.invariant
        case .partitionHidden: LastingCuts.invariant
        case .waitingNodeCounted, .announcementKept: StatusCheck.invariant
        case .streamNotDelayed: DeadLetterScenarios.delayInvariant
        case .queueMarkedByName: DeliveryLedger.invariant
        case .autoDeleteKeptLocal: TopologyScenarios.autoDeleteInvariant
        case .declarationForgotten: TopologyScenarios.declarationInvariant
        case .featureGateRemoved: Releases.invariant
        case .compactionBeforeStaging, .lateAnswerTrusted: SimulatedLogWriter.invariant
        case .delayedMessageDropped, .spoolDropped: DeliveryLedger.invariant
        }
    }

    /// Whether the bug's own invariant has failed. Any other failure may be a side effect, or unrelated to the bug.
    package func isCaught(by failure: SimulationFailure) -> Bool { failure.invariant == invariant }
}
