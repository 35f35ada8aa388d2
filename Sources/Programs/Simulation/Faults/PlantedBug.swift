/// A deliberate bug that the simulator can activate, to prove that its checks detect it.
package enum PlantedBug: String, CaseIterable, Sendable {
    /// Term and vote never reach the disk: a restarted node votes a second time in a term.
    case voteNotPersisted = "vote-not-persisted"
    /// A leader commits entries of earlier terms once a quorum has them (figure 8 of the Raft paper).
    case commitOldTermByCounting = "commit-old-term-by-counting"
    /// Records count as durable when they are handed to the disk, before fdatasync returned.
    case ackBeforeFsync = "ack-before-fsync"
    /// A snapshot omits the queue's client sessions, so that resent commands are applied again.
    case snapshotForgetsSessions = "snapshot-forgets-sessions"
    /// A snapshot's list of live entries omits the last one.
    case liveEntryDropped = "live-entry-dropped"
    /// A segment's footer becomes durable before the last log frame that it describes.
    case footerBeforeData = "footer-before-data"
    /// Relocated copies count as durable before fdatasync has returned, so their old segment is deleted too early.
    case relocationBeforeFsync = "relocation-before-fsync"
    /// Recovery mistakes damage for a torn tail, and truncates the log at the first bad frame.
    case damageCut = "damage-cut"
    /// A data directory that has lost records still votes and leads.
    case lostRecordsVote = "lost-records-vote"
    /// Recovery mistakes an interrupted snapshot transfer into an empty log for the loss of the log's beginning.
    case transferTakenForLoss = "transfer-taken-for-loss"
    /// A failed fdatasync is retried, and the retry's success is trusted.
    case failedSyncRetried = "failed-sync-retried"
    /// Recovery does not rewrite the last log frame, and so treats the page cache's contents as durable.
    case pageCacheTrusted = "page-cache-trusted"
    /// A new leader changes the members before it has committed an entry of its term (the bug of July 2015).
    case changeBeforeBarrier = "change-before-barrier"
    /// A leader proposes a membership change while the previous one is uncommitted.
    case twoChangesAtOnce = "two-changes-at-once"
    /// A learner counts when entries are committed.
    case learnerCounts = "learner-counts"
    /// A leader that was removed from the configuration still counts itself towards the quorum.
    case removedLeaderCountsItself = "removed-leader-counts-itself"
    /// An empty data directory votes in place of the lost one.
    case emptyStoreVotes = "empty-store-votes"
    /// The completed write of an overwritten entry counts for the entry that has replaced it (ra #516).
    case overwrittenWriteCounts = "overwritten-write-counts"
    /// A leader counts itself towards the quorum for entries that are not on its disk yet (etcd #14370).
    case unwrittenEntryCounts = "unwritten-entry-counts"
    /// A voter grants its vote to a candidate although it is in contact with a leader.
    case leaderNotHeldOnTo = "leader-not-held-on-to"
    /// A node starts an election without a pre-vote, and so deposes the leader when it rejoins.
    case noPreVote = "no-pre-vote"
    /// A stale or short append truncates the matching entries after it.
    case matchingEntriesTruncated = "matching-entries-truncated"
    /// A follower adopts the leader's commit index beyond the entries that are known to match.
    case unverifiedCommit = "unverified-commit"
    /// Votes are granted without comparing the candidate's log.
    case blindVote = "blind-vote"
    /// A data connection is kept although its watchdog finds it silent.
    case silentConnectionKept = "silent-connection-kept"
    /// A leader steps down after a second without progress, whatever the failure timeout is.
    case fixedStallLimit = "fixed-stall-limit"
    /// A preferred leader's requests for its leaderships are never sent.
    case leadershipNotClaimed = "leadership-not-claimed"
    /// All groups without a leader campaign at once.
    case unpacedElections = "unpaced-elections"
    /// A leader that stepped down because of a damaged entry campaigns again at once.
    case damagedLeaderCampaigns = "damaged-leader-campaigns"
    /// A follower accepts an append although the term of the previous entry differs.
    case blindAppend = "blind-append"
    /// Leadership is transferred to a replica with an incomplete log, and the voters do not check it.
    case blindTransfer = "blind-transfer"
    /// A read is answered before a quorum has confirmed that the leader still leads.
    case unconfirmedRead = "unconfirmed-read"
    /// A learner is made a voter before it has caught up.
    case earlyPromotion = "early-promotion"
    /// A leader applies entries before they are committed.
    case applyBeforeCommit = "apply-before-commit"
    /// A leader's snapshot is acknowledged before it is durable.
    case snapshotAckBeforeFsync = "snapshot-ack-before-fsync"
    /// Consumers are served in the order of a `Dictionary`, which differs between processes.
    case dictionaryOrder = "dictionary-order"
    /// A client session's newest command is applied again when it is resent.
    case resentCommandsRepeated = "resent-commands-repeated"
    /// A command reopens its expired client session, so that resent commands are applied again.
    case expiredSessionRevived = "expired-session-revived"
    /// A new term is not persisted until a vote is cast in it.
    case termNotPersisted = "term-not-persisted"
    /// New files and names are not synced with their directory.
    case directoryNotSynced = "directory-not-synced"
    /// A snapshot stores unacknowledged messages as if they had never been delivered.
    case snapshotForgetsDeliveries = "snapshot-forgets-deliveries"
    /// The acknowledgements of a removed replica count for its successor.
    case dismissedCopyCounts = "dismissed-copy-counts"
    /// A process's acknowledgements count for the node's next process, without a check for a rolled-back disk.
    case olderCopyTrusted = "older-copy-trusted"
    /// A node derives its incarnation only from its disk, and so reuses one after a rollback.
    case incarnationReused = "incarnation-reused"
    /// A replaced data directory is refused at once, even if a group still needs it.
    case awayDiskRetired = "away-disk-retired"
    /// After the loss of a majority, the first election does not wait for the other survivors.
    case survivorsNotHeard = "survivors-not-heard"
    /// A leader stamps entries with its own clock, without comparing it to its peers' clocks.
    case ownClockCounts = "own-clock-counts"
    /// A node treats a message as unroutable without checking that its metadata is current.
    case oldMetadataTrusted = "old-metadata-trusted"
    /// A queue's refusal does not reach the publisher.
    case refusalForgotten = "refusal-forgotten"
    /// A transaction settles its deliveries before its publishes are stored in their queues.
    case settledBeforeStored = "settled-before-stored"
    /// A dead letter is settled before its target queue has stored it.
    case buriedEarly = "buried-early"
    /// A dead letter is settled although its target queue has refused it.
    case refusedLetterSettled = "refused-letter-settled"
    /// A dead letter gets a new publishing ID when it is resent after a failover.
    case lettersRenumbered = "letters-renumbered"
    /// The conditions of a queue deletion are checked against stale counts.
    case deletionNotSealed = "deletion-not-sealed"
    /// An auto-delete or expiring queue accepts consumers while its deletion is being committed.
    case leaseNotSealed = "lease-not-sealed"
    /// A metadata change is answered as soon as one node has applied it.
    case answeredByOne = "answered-by-one"
    /// A node that saw a data directory's later writes joins nodes that have continued from its restored copy.
    case historiesMerged = "histories-merged"
    /// A late handshake replaces a newer heartbeat connection, so the sender's disk appears to be rolled back.
    case lateConnectionOpens = "late-connection-opens"
    /// A metadata change is answered when the other nodes' main loops have applied it, before their other loops have.
    case answeredForMainLoop = "answered-for-main-loop"
    /// A node in a minority goes on using a queue that the majority has deleted.
    case metadataLeaseIgnored = "metadata-lease-ignored"
    /// A queue is declared again before the leases of the nodes that missed its deletion have expired.
    case declaredBeforeFence = "declared-before-fence"
    /// A binding is answered before the leases of the nodes that missed it have expired.
    case boundBeforeFence = "bound-before-fence"
    /// After a partition, a node confirms the messages that it routed without a binding that it had missed.
    case staleRouteConfirmed = "stale-route-confirmed"
    /// The receipt of a STOMP SEND is written before the message is confirmed.
    case receiptBeforeConfirm = "receipt-before-confirm"
    /// A cumulative STOMP ACK also settles the earlier deliveries of the connection's other subscriptions.
    case ackAcrossSubscriptions = "ack-across-subscriptions"
    /// A stream's snapshot lacks the highest IDs of its publishers.
    case snapshotForgetsSequences = "snapshot-forgets-sequences"
    /// A snapshot releases log entries before the stream's files are synced.
    case snapshotBeforeStreamSync = "snapshot-before-stream-sync"
    /// The sync of a stream is acknowledged before the files that refer to the log are synced.
    case ackBeforeStreamSync = "ack-before-stream-sync"
    /// A leader's snapshot is installed before the stream's records have been fetched.
    case installWithoutRecords = "install-without-records"
    /// Retention by size removes more than the limit requires.
    case trimTooMuch = "trim-too-much"
    /// A replica serves later records in place of damaged ones.
    case readPastGap = "read-past-gap"
    /// A member that leaves a stream deletes its files before the leader has verified its own.
    case releaseUnverified = "release-unverified"
    /// A follower that gets no entries of a stream keeps its consumers waiting.
    case readersKeptWaiting = "readers-kept-waiting"
    /// A queue does not deduplicate the messages that a shovel resends.
    case shovelRepeatStored = "shovel-repeat-stored"
    /// A queue that has refused a shovel's message accepts its next one.
    case refusedMessageOvertaken = "refused-message-overtaken"
    /// A shovel's old consumer keeps its messages when the shovel attaches again.
    case oldShovelConsumerKept = "old-shovel-consumer-kept"
    /// A shovel treats a refusal as a confirm.
    case shovelIgnoresRefusal = "shovel-ignores-refusal"
    /// A shovel drops another broker's redeliveries as already moved. The raw value is that of release 0.2.0.
    case shovelDropsRedelivery = "shovel-anchor-acknowledged"
    /// A restarted shovel reads its stream from the configured offset again, instead of its last position.
    case shovelForgetsPosition = "shovel-forgets-position"
    /// An exchange link removes its old bindings before the new ones are in place.
    case federationUnbindsEarly = "federation-unbinds-early"
    /// PUBACK is sent before the MQTT store has the message.
    case pubackBeforeStore = "puback-before-store"
    /// A session forgets the QoS 2 messages that its client has published when the client reconnects.
    case packetIDsForgotten = "packet-ids-forgotten"
    /// PUBREL is sent although the MQTT store does not know that the client has the message.
    case pubrelBeforeStore = "pubrel-before-store"
    /// A resumed session sends its messages again with other packet identifiers.
    case deliveriesRenumbered = "deliveries-renumbered"
    /// The wills of a lost node's clients are not published.
    case willsLostWithNode = "wills-lost-with-node"
    /// SUBACK is sent before the other nodes know the subscription.
    case subackBeforeMesh = "suback-before-mesh"
    /// A connection stays open although another node has a newer one with the same client identifier.
    case claimIgnored = "claim-ignored"
    /// CONNACK is sent before the will of the client's previous connection has been forwarded.
    case connackBeforeWill = "connack-before-will"
    /// A subscriber reads the retained messages without waiting for those that other nodes are storing.
    case retainedReadEarly = "retained-read-early"
    /// Clean subscribers stay connected although messages for them have been lost between nodes.
    case meshGapHidden = "mesh-gap-hidden"
    /// A full MQTT session blocks publishers although it has been offline for a day.
    case abandonedSessionKept = "abandoned-session-kept"
    /// The later messages of an MQTT 3 client pass one that a full queue has refused.
    case refusedPublishPassed = "refused-publish-passed"
    /// The node sends one more message than an AMQP 1.0 receiver has granted credit for.
    case linkCreditIgnored = "link-credit-ignored"
    /// The outcome `accepted` is sent before the message is stored.
    case acceptedBeforeStore = "accepted-before-store"
    /// A drain is answered without asking the queue.
    case drainedWithoutQueue = "drained-without-queue"
    /// An AMQP 1.0 transaction commits although one of its messages was refused.
    case committedDespiteRefusal = "committed-despite-refusal"
    /// A transaction commits although a delivery that it accepts has timed out.
    case committedAfterTimeout = "committed-after-timeout"
    /// A message that waits for its retry is overtaken by the next message of its group.
    case retryFreesSlot = "retry-frees-slot"
    /// Redeliveries do not count towards a queue's delivery rate.
    case redeliveriesAreFree = "redeliveries-are-free"
    /// A paused queue answers `basic.get` with a message.
    case getIgnoresPause = "get-ignores-pause"
    /// The key of a delivered job still makes the queue drop new jobs as duplicates.
    case deliveryKeepsKey = "delivery-keeps-key"
    /// The message of an abandoned move does not return to its queue.
    case lapsedReservationLost = "lapsed-reservation-lost"
    /// A metadata voter is never replaced, however long it is down.
    case absentVoterKept = "absent-voter-kept"
    /// The metadata's voters are chosen without regard to their zones.
    case votersIgnoreZones = "voters-ignore-zones"
    /// Self-healing puts a replica on the first free node.
    case healingIgnoresZones = "healing-ignores-zones"
    /// Self-healing removes a lost replica without adding another.
    case healedByShrinking = "healed-by-shrinking"
    /// Self-healing continues while a third of the nodes are unreachable.
    case healedDuringPartition = "healed-during-partition"
    /// An idle replica never learns of the failures that it has missed.
    case missedEventsSkipped = "missed-events-skipped"
    /// After a forced recovery, a learner's log is ignored even if it is the longest.
    case learnerLogIgnored = "learner-log-ignored"
    /// A forced recovery begins no new range of queue IDs.
    case queueIDsReused = "queue-ids-reused"
    /// Added replicas count before they have the data.
    case emptyReplicaCounted = "empty-replica-counted"
    /// New replicas are placed on nodes that have an alarm.
    case alarmedNodeChosen = "alarmed-node-chosen"
    /// A candidate that has crashed before its vote was synced asks for votes in the same term again.
    case termReused = "term-reused"
    /// A candidate leads before its own vote is synced.
    case unsyncedVoteCounts = "unsynced-vote-counts"
    /// A new leader's first entry needs a separate sync.
    case firstEntrySyncedAlone = "first-entry-synced-alone"
    /// Busy queues are not slowed down when their followers' disks are congested.
    case slowCommitsIgnored = "slow-commits-ignored"
    /// A node that stops does not give up its metadata lease.
    case leaseKeptAtStop = "lease-kept-at-stop"
    /// A node uses a queue command of a later feature level while older nodes are in the cluster.
    case featureGateRemoved = "feature-gate-removed"
    /// The log writer advances compaction before it stages the records that have arrived with compaction's answer.
    case compactionBeforeStaging = "compaction-before-staging"
    /// Compaction removes a segment without checking again which entries are live after it has copied them.
    case lateAnswerTrusted = "late-answer-trusted"
    /// A message that a delayed exchange has confirmed is dropped when it is due.
    case delayedMessageDropped = "delayed-message-dropped"
    /// Messages that were confirmed from a spool (hinted handoff) are dropped if the spool's writer dies.
    case spoolDropped = "spool-dropped"
    /// Only the main event loop avoids nodes with an alarm when it places replicas.
    case alarmsKeptOnMainLoop = "alarms-kept-on-main-loop"
    /// The non-main event loops send a queue's commands to its first live member, even if that member knows no leader.
    case leaderGuessed = "leader-guessed"
    /// A channel's close is confirmed before it has taken effect in the queues.
    case closeConfirmedEarly = "close-confirmed-early"
    /// An edit of one blocked dead letter makes the forwarder send all of them again.
    case allLettersRecalled = "all-letters-recalled"
    /// A source queue sends no floor, so the target forgets the publishing IDs of blocked dead letters.
    case floorNotSent = "floor-not-sent"
    /// A source's floor rises above its blocked dead letters.
    case floorPassesBlocked = "floor-passes-blocked"
    /// Targets keep a gap for every dead letter behind a blocked one.
    case gapsNotClosed = "gaps-not-closed"
    /// A failed job is dropped because its dead-letter exchange is missing or unbound.
    case unroutableJobDropped = "unroutable-job-dropped"
    /// An operator can move a dead letter of which a copy is on its way to the original target.
    case letterInTransitMoved = "letter-in-transit-moved"
    /// A target stores the late copy of a replaced forwarder.
    case lateCopyStored = "late-copy-stored"
    /// A memory alarm evicts the deduplication keys of a small queue as readily as those of a large one.
    case keysCutAlike = "keys-cut-alike"
    /// A follower's memory alarm does not make the leaders evict deduplication keys.
    case keyCeilingNotSent = "key-ceiling-not-sent"
    /// A backup omits the blocked dead letters that were forwarded while it took its images.
    case transitNotSaved = "transit-not-saved"
    /// A message is spooled separately for each queue of an unreachable node.
    case spooledForEachQueue = "spooled-for-each-queue"
    /// A commit in progress is aborted when its client disconnects.
    case commitAbandoned = "commit-abandoned"
    /// A queue stores each batch of a large transaction as it arrives.
    case transactionTorn = "transaction-torn"
    /// A stream gets the messages of a delayed exchange at once.
    case streamNotDelayed = "stream-not-delayed"
    /// A queue that was declared again gets no copy of a delayed message.
    case queueMarkedByName = "queue-marked-by-name"
    /// A durable auto-delete queue lives on one node.
    case autoDeleteKeptLocal = "auto-delete-kept-local"
    /// A request fails because the clean-up after a dead node has deleted what its client has just declared.
    case declarationForgotten = "declaration-forgotten"
    /// A node that has stalled refuses messages because of a binding that they do not match.
    case unrelatedRouteRefused = "unrelated-route-refused"
    /// After a stall, confirms through `amq.topic` wait for a second although nobody uses MQTT.
    case topicWaitsAfterPause = "topic-waits-after-pause"
    /// A node that cannot reach a queue's leader leaves its publishers waiting without a notice.
    case partitionHidden = "partition-hidden"
    /// A node that waits for the verification of its data directory counts as a working replica.
    case waitingNodeCounted = "waiting-node-counted"
    /// Nodes without a replica keep reporting a leader that has stepped down.
    case announcementKept = "announcement-kept"
    /// A node answers the declaration of an exchange or a binding that another node has already deleted.
    case staleRepeatAnswered = "stale-repeat-answered"
    /// A node's memory is a witness although the log is behind it.
    case staleMemoryTrusted = "stale-memory-trusted"
    /// A peer is a witness however long it has been away.
    case oldCountTrusted = "old-count-trusted"
    /// A restored node repeats the counts that an absent peer has stored.
    case countRepeated = "count-repeated"
    /// A node that has stopped gracefully, while a majority went on, is a witness.
    case stoppedNodeWitnesses = "stopped-node-witnesses"
    /// A minority of restored nodes can witness each other.
    case minorityWitnesses = "minority-witnesses"
    /// A node without a witness votes although a queue has no majority without it.
    case neededNodeSpared = "needed-node-spared"
    /// A reboot makes a node forget that its rollback was proved.
    case rollbackForgotten = "rollback-forgotten"
    /// After a forced recovery, a new directory campaigns in a group that lists only the node's lost one.
    case strangerLeads = "stranger-leads"
    /// A node that returns from a pause settles a message that another consumer has by then.
    case reclaimedMessageSettled = "reclaimed-message-settled"
    /// A transaction commits although another consumer has a message that it acknowledges.
    case reclaimedMessageCommitted = "reclaimed-message-committed"
    /// An unbind is answered while another node can still answer the binding's repetition from its stale metadata.
    case unboundBeforeFence = "unbound-before-fence"
}
