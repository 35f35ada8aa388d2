import Primitives

// What a run needs in order to expose each planted bug.
extension PlantedBug {
    var needsLoops: Bool {
        [.answeredForMainLoop, .alarmsKeptOnMainLoop].contains(self) || scenario?.needsLoops == true
    }

    var needsApplications: Bool { self == .delayedMessageDropped || self == .spoolDropped }

    var needsSTOMP: Bool { self == .receiptBeforeConfirm || self == .ackAcrossSubscriptions }

    var needsTransactions: Bool { self == .committedDespiteRefusal || self == .committedAfterTimeout }

    var needsAMQP10: Bool { [.linkCreditIgnored, .acceptedBeforeStore, .drainedWithoutQueue].contains(self) }

    var needsStreams: Bool {
        [
            .snapshotForgetsSequences, .snapshotBeforeStreamSync, .ackBeforeStreamSync, .installWithoutRecords,
            .trimTooMuch, .readPastGap, .releaseUnverified, .readersKeptWaiting,
        ].contains(self)
    }

    var needsMQTT: Bool {
        [
            .pubackBeforeStore, .packetIdsForgotten, .pubrelBeforeStore, .deliveriesRenumbered, .willsLostWithNode,
            .subackBeforeMesh, .claimIgnored, .connackBeforeWill, .retainedReadEarly, .meshGapHidden,
            .abandonedSessionKept, .refusedPublishPassed,
        ].contains(self)
    }

    var needsShovels: Bool {
        [
            .shovelIgnoresRefusal, .shovelForgetsPosition, .federationUnbindsEarly, .shovelAnchorAcknowledged,
            .shovelRepeatStored, .refusedMessageOvertaken, .oldShovelConsumerKept,
        ].contains(self)
    }

    var needsSingleMessages: Bool { [.deliveryKeepsKey, .lapsedReservationLost].contains(self) }

    var needsWorkQueues: Bool {
        needsSingleMessages || [.retryFreesSlot, .redeliveriesAreFree, .getIgnoresPause].contains(self)
    }

    var isInDeadLetters: Bool {
        [.allLettersRecalled, .floorPassesBlocked, .letterInTransitMoved, .reclaimedMessageSettled, .lateCopyStored]
            .contains(self)
    }

    var isInQueueMachine: Bool {
        needsWorkQueues || isInDeadLetters
            || [
                .dictionaryOrder, .resentCommandsRepeated, .expiredSessionRevived, .shovelRepeatStored,
                .refusedMessageOvertaken, .oldShovelConsumerKept,
            ].contains(self)
    }

    /// Whether the bug is in the gateway or the queue host, and so needs the full client workload.
    var isAboveQueues: Bool {
        [
            .leaseNotSealed, .unrelatedRouteRefused, .topicWaitsAfterPause, .partitionHidden, .staleRepeatAnswered,
            .alarmedNodeChosen, .alarmsKeptOnMainLoop, .leaderGuessed, .closeConfirmedEarly,
            .oldMetadataTrusted, .refusalForgotten, .settledBeforeStored, .buriedEarly, .lettersRenumbered,
            .refusedLetterSettled, .deletionNotSealed, .autoDeleteKeptLocal, .declarationForgotten, .answeredByOne,
            .answeredForMainLoop, .metadataLeaseIgnored, .declaredBeforeFence, .boundBeforeFence, .staleRouteConfirmed,
            .receiptBeforeConfirm, .ackAcrossSubscriptions, .linkCreditIgnored, .acceptedBeforeStore,
            .drainedWithoutQueue, .committedDespiteRefusal, .committedAfterTimeout, .delayedMessageDropped,
            .floorNotSent, .gapsNotClosed, .unroutableJobDropped, .keyCeilingNotSent, .spooledForEachQueue,
            .reclaimedMessageCommitted, .commitAbandoned, .transactionTorn, .streamNotDelayed, .queueMarkedByName,
        ].contains(self)
    }
}
