/// A deliberate bug that the simulator can activate, to prove that its checks detect it. In the server's own code,
/// it is a `planted(…)` term in the rule that it breaks; see ``BugSwitch``.
@usableFromInline
package enum PlantedBug: CaseIterable, Sendable {
    /// Term and vote never reach the disk: a restarted node votes a second time in a term.
    case voteNotPersisted
    /// A leader commits entries of earlier terms once a quorum has them (figure 8 of the Raft paper).
    case commitOldTermByCounting
    /// Records count as durable when they are handed to the disk, before fdatasync returned.
    case ackBeforeFsync
    /// A snapshot omits the queue's client sessions, so that resent commands are applied again.
    case snapshotForgetsSessions
    /// A snapshot's list of live entries omits the last one.
    case liveEntryDropped
    /// A segment's footer becomes durable before the last log frame that it describes.
    case footerBeforeData
    /// Relocated copies count as durable before fdatasync has returned, so their old segment is deleted too early.
    case relocationBeforeFsync
    /// Recovery mistakes damage for a torn tail, and truncates the log at the first bad frame.
    case damageCut
    /// A data directory that has lost records still votes and leads.
    case lostRecordsVote
    /// Recovery mistakes an interrupted snapshot transfer into an empty log for the loss of the log's beginning.
    case transferTakenForLoss
    /// A failed fdatasync is retried, and the retry's success is trusted.
    case failedSyncRetried
    /// Recovery does not rewrite the last log frame, and so treats the page cache's contents as durable.
    case pageCacheTrusted
    /// A new leader changes the members before it has committed an entry of its term (the bug of July 2015).
    case changeBeforeBarrier
    /// A leader proposes a membership change while the previous one is uncommitted.
    case twoChangesAtOnce
    /// A learner counts when entries are committed.
    case learnerCounts
    /// A leader that was removed from the configuration still counts itself towards the quorum.
    case removedLeaderCountsItself
    /// An empty data directory votes in place of the lost one.
    case emptyStoreVotes
    /// The completed write of an overwritten entry counts for the entry that has replaced it (ra #516).
    case overwrittenWriteCounts
    /// A leader counts itself towards the quorum for entries that are not on its disk yet (etcd #14370).
    case unwrittenEntryCounts
    /// A voter grants its vote to a candidate although it is in contact with a leader.
    case leaderNotHeldOnTo
    /// A node starts an election without a pre-vote, and so deposes the leader when it rejoins.
    case noPreVote
    /// A stale or short append truncates the matching entries after it.
    case matchingEntriesTruncated
    /// A follower adopts the leader's commit index beyond the entries that are known to match.
    case unverifiedCommit
    /// Votes are granted without comparing the candidate's log.
    case blindVote
    /// A data connection is kept although its watchdog finds it silent.
    case silentConnectionKept
    /// A leader steps down after a second without progress, whatever the failure timeout is.
    case fixedStallLimit
    /// A preferred leader's requests for its leaderships are never sent.
    case leadershipNotClaimed
    /// All groups without a leader campaign at once.
    case unpacedElections
    /// A leader that stepped down because of a damaged entry campaigns again at once.
    case damagedLeaderCampaigns
    /// A follower accepts an append although the term of the previous entry differs.
    case blindAppend
    /// Leadership is transferred to a replica with an incomplete log, and the voters do not check it.
    case blindTransfer
    /// A read is answered before a quorum has confirmed that the leader still leads.
    case unconfirmedRead
    /// A learner is made a voter before it has caught up.
    case earlyPromotion
    /// A leader applies entries before they are committed.
    case applyBeforeCommit
    /// A leader's snapshot is acknowledged before it is durable.
    case snapshotAckBeforeFsync
    /// Consumers are served in the order of a `Dictionary`, which differs between processes.
    case dictionaryOrder
    /// A client session's newest command is applied again when it is resent.
    case resentCommandsRepeated
    /// A command reopens its expired client session, so that resent commands are applied again.
    case expiredSessionRevived
    /// A new term is not persisted until a vote is cast in it.
    case termNotPersisted
    /// New files and names are not synced with their directory.
    case directoryNotSynced
    /// A snapshot stores unacknowledged messages as if they had never been delivered.
    case snapshotForgetsDeliveries
    /// The acknowledgements of a removed replica count for its successor.
    case dismissedCopyCounts
    /// A process's acknowledgements count for the node's next process, without a check for a rolled-back disk.
    case olderCopyTrusted
    /// A node derives its incarnation only from its disk, and so reuses one after a rollback.
    case incarnationReused
    /// A replaced data directory is refused at once, even if a group still needs it.
    case awayDiskRetired
    /// After the loss of a majority, the first election does not wait for the other survivors.
    case survivorsNotHeard
    /// A leader stamps entries with its own clock, without comparing it to its peers' clocks.
    case ownClockCounts
    /// A node treats a message as unroutable without checking that its metadata is current.
    case oldMetadataTrusted
    /// A queue's refusal does not reach the publisher.
    case refusalForgotten
    /// A transaction settles its deliveries before its publishes are stored in their queues.
    case settledBeforeStored
    /// A dead letter is settled before its target queue has stored it.
    case buriedEarly
    /// A dead letter is settled although its target queue has refused it.
    case refusedLetterSettled
    /// A dead letter gets a new publishing ID when it is resent after a failover.
    case lettersRenumbered
    /// The conditions of a queue deletion are checked against stale counts.
    case deletionNotSealed
    /// An auto-delete or expiring queue accepts consumers while its deletion is being committed.
    case leaseNotSealed
    /// A metadata change is answered as soon as one node has applied it.
    case answeredByOne
    /// A node that saw a data directory's later writes joins nodes that have continued from its restored copy.
    case historiesMerged
    /// A late handshake replaces a newer heartbeat connection, so the sender's disk appears to be rolled back.
    case lateConnectionOpens
    /// A metadata change is answered when the other nodes' main loops have applied it, before their other loops have.
    case answeredForMainLoop
    /// A node in a minority goes on using a queue that the majority has deleted.
    case metadataLeaseIgnored
    /// A queue is declared again before the leases of the nodes that missed its deletion have expired.
    case declaredBeforeFence
    /// A binding is answered before the leases of the nodes that missed it have expired.
    case boundBeforeFence
    /// After a partition, a node confirms the messages that it routed without a binding that it had missed.
    case staleRouteConfirmed
    /// The receipt of a STOMP SEND is written before the message is confirmed.
    case receiptBeforeConfirm
    /// A cumulative STOMP ACK also settles the earlier deliveries of the connection's other subscriptions.
    case ackAcrossSubscriptions
    /// A stream's snapshot lacks the highest IDs of its publishers.
    case snapshotForgetsSequences
    /// A snapshot releases log entries before the stream's files are synced.
    case snapshotBeforeStreamSync
    /// The sync of a stream is acknowledged before the files that refer to the log are synced.
    case ackBeforeStreamSync
    /// A leader's snapshot is installed before the stream's records have been fetched.
    case installWithoutRecords
    /// Retention by size removes more than the limit requires.
    case trimTooMuch
    /// A replica serves later records in place of damaged ones.
    case readPastGap
    /// A member that leaves a stream deletes its files before the leader has verified its own.
    case releaseUnverified
    /// A follower that gets no entries of a stream keeps its consumers waiting.
    case readersKeptWaiting
    /// A queue does not deduplicate the messages that a shovel resends.
    case shovelRepeatStored
    /// A queue that has refused a shovel's message accepts its next one.
    case refusedMessageOvertaken
    /// A shovel's old consumer keeps its messages when the shovel attaches again.
    case oldShovelConsumerKept
    /// A shovel treats a refusal as a confirm.
    case shovelIgnoresRefusal
    /// A shovel drops another broker's redeliveries as already moved. The raw value is that of release 0.2.0.
    case shovelAnchorAcknowledged
    /// A restarted shovel reads its stream from the configured offset again, instead of its last position.
    case shovelForgetsPosition
    /// An exchange link removes its old bindings before the new ones are in place.
    case federationUnbindsEarly
    /// PUBACK is sent before the MQTT store has the message.
    case pubackBeforeStore
    /// A session forgets the QoS 2 messages that its client has published when the client reconnects.
    case packetIdsForgotten
    /// PUBREL is sent although the MQTT store does not know that the client has the message.
    case pubrelBeforeStore
    /// A resumed session sends its messages again with other packet identifiers.
    case deliveriesRenumbered
    /// The wills of a lost node's clients are not published.
    case willsLostWithNode
    /// SUBACK is sent before the other nodes know the subscription.
    case subackBeforeMesh
    /// A connection stays open although another node has a newer one with the same client identifier.
    case claimIgnored
    /// CONNACK is sent before the will of the client's previous connection has been forwarded.
    case connackBeforeWill
    /// A subscriber reads the retained messages without waiting for those that other nodes are storing.
    case retainedReadEarly
    /// Clean subscribers stay connected although messages for them have been lost between nodes.
    case meshGapHidden
    /// A full MQTT session blocks publishers although it has been offline for a day.
    case abandonedSessionKept
    /// The later messages of an MQTT 3 client pass one that a full queue has refused.
    case refusedPublishPassed
    /// The node sends one more message than an AMQP 1.0 receiver has granted credit for.
    case linkCreditIgnored
    /// The outcome `accepted` is sent before the message is stored.
    case acceptedBeforeStore
    /// A drain is answered without asking the queue.
    case drainedWithoutQueue
    /// An AMQP 1.0 transaction commits although one of its messages was refused.
    case committedDespiteRefusal
    /// A transaction commits although a delivery that it accepts has timed out.
    case committedAfterTimeout
    /// A message that waits for its retry is overtaken by the next message of its group.
    case retryFreesSlot
    /// Redeliveries do not count towards a queue's delivery rate.
    case redeliveriesAreFree
    /// A paused queue answers `basic.get` with a message.
    case getIgnoresPause
    /// The key of a delivered job still makes the queue drop new jobs as duplicates.
    case deliveryKeepsKey
    /// The message of an abandoned move does not return to its queue.
    case lapsedReservationLost
    /// A metadata voter is never replaced, however long it is down.
    case absentVoterKept
    /// The metadata's voters are chosen without regard to their zones.
    case votersIgnoreZones
    /// Self-healing puts a replica on the first free node.
    case healingIgnoresZones
    /// Self-healing removes a lost replica without adding another.
    case healedByShrinking
    /// Self-healing continues while a third of the nodes are unreachable.
    case healedDuringPartition
    /// An idle replica never learns of the failures that it has missed.
    case missedEventsSkipped
    /// After a forced recovery, a learner's log is ignored even if it is the longest.
    case learnerLogIgnored
    /// A forced recovery begins no new range of queue IDs.
    case queueIdsReused
    /// Added replicas count before they have the data.
    case emptyReplicaCounted
    /// New replicas are placed on nodes that have an alarm.
    case alarmedNodeChosen
    /// A candidate that has crashed before its vote was synced asks for votes in the same term again.
    case termReused
    /// A candidate leads before its own vote is synced.
    case unsyncedVoteCounts
    /// A new leader's first entry needs a separate sync.
    case firstEntrySyncedAlone
    /// Busy queues are not slowed down when their followers' disks are congested.
    case slowCommitsIgnored
    /// A node that stops does not give up its metadata lease.
    case leaseKeptAtStop
    /// A node uses a queue command of a later feature level while older nodes are in the cluster.
    case featureGateRemoved
    /// The log writer advances compaction before it stages the records that have arrived with compaction's answer.
    case compactionBeforeStaging
    /// Compaction removes a segment without checking again which entries are live after it has copied them.
    case lateAnswerTrusted
    /// A message that a delayed exchange has confirmed is dropped when it is due.
    case delayedMessageDropped
    /// Messages that were confirmed from a spool (hinted handoff) are dropped if the spool's writer dies.
    case spoolDropped
    /// Only the main event loop avoids nodes with an alarm when it places replicas.
    case alarmsKeptOnMainLoop
    /// The non-main event loops send a queue's commands to its first live member, even if that member knows no leader.
    case leaderGuessed
    /// A channel's close is confirmed before it has taken effect in the queues.
    case closeConfirmedEarly
    /// An edit of one blocked dead letter makes the forwarder send all of them again.
    case allLettersRecalled
    /// A source queue sends no floor, so the target forgets the publishing IDs of blocked dead letters.
    case floorNotSent
    /// A source's floor rises above its blocked dead letters.
    case floorPassesBlocked
    /// Targets keep a gap for every dead letter behind a blocked one.
    case gapsNotClosed
    /// A failed job is dropped because its dead-letter exchange is missing or unbound.
    case unroutableJobDropped
    /// An operator can move a dead letter of which a copy is on its way to the original target.
    case letterInTransitMoved
    /// A target stores the late copy of a replaced forwarder.
    case lateCopyStored
    /// A memory alarm evicts the deduplication keys of a small queue as readily as those of a large one.
    case keysCutAlike
    /// A follower's memory alarm does not make the leaders evict deduplication keys.
    case keyCeilingNotSent
    /// A backup omits the blocked dead letters that were forwarded while it took its images.
    case transitNotSaved
    /// A message is spooled separately for each queue of an unreachable node.
    case spooledForEachQueue
    /// A commit in progress is aborted when its client disconnects.
    case commitAbandoned
    /// A queue stores each batch of a large transaction as it arrives.
    case transactionTorn
    /// A stream gets the messages of a delayed exchange at once.
    case streamNotDelayed
    /// A queue that was declared again gets no copy of a delayed message.
    case queueMarkedByName
    /// A durable auto-delete queue lives on one node.
    case autoDeleteKeptLocal
    /// A request fails because the clean-up after a dead node has deleted what its client has just declared.
    case declarationForgotten
    /// A node that has stalled refuses messages because of a binding that they do not match.
    case unrelatedRouteRefused
    /// After a stall, confirms through `amq.topic` wait for a second although nobody uses MQTT.
    case topicWaitsAfterPause
    /// A node that cannot reach a queue's leader leaves its publishers waiting without a notice.
    case partitionHidden
    /// A node that waits for the verification of its data directory counts as a working replica.
    case waitingNodeCounted
    /// Nodes without a replica keep reporting a leader that has stepped down.
    case announcementKept
    /// A node answers the declaration of an exchange or a binding that another node has already deleted.
    case staleRepeatAnswered
    /// A node's memory is a witness although the log is behind it.
    case staleMemoryTrusted
    /// A peer is a witness however long it has been away.
    case oldCountTrusted
    /// A restored node repeats the counts that an absent peer has stored.
    case countRepeated
    /// A node that has stopped gracefully, while a majority went on, is a witness.
    case stoppedNodeWitnesses
    /// A minority of restored nodes can witness each other.
    case minorityWitnesses
    /// A node without a witness votes although a queue has no majority without it.
    case neededNodeSpared
    /// A reboot makes a node forget that its rollback was proved.
    case rollbackForgotten
    /// After a forced recovery, a new directory campaigns in a group that lists only the node's lost one.
    case strangerLeads
    /// A node that returns from a pause settles a message that another consumer has by then.
    case reclaimedMessageSettled
    /// A transaction commits although another consumer has a message that it acknowledges.
    case reclaimedMessageCommitted

    /// The name on the command line, such as `vote-not-persisted`.
    package var name: String { "\(self)".map { $0.isUppercase ? "-\($0.lowercased())" : "\($0)" }.joined() }
}
