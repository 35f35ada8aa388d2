/// A rule of the shard that the simulator breaks on purpose.
package enum ShardBug: Sendable {
    /// A node counts as a group member even if it runs on another data directory than the configuration names.
    case acceptsAnyStore
    /// An absent voter of the metadata group is never replaced.
    case keepsAbsentVoters
    /// The voters of the metadata group are chosen without regard to their zones.
    case choosesVotersWithoutZones
    /// Self-healing puts a replica on the first free node, whatever its zone.
    case healsWithoutZones
    /// Self-healing continues while a third of the nodes are unreachable.
    case healsDuringPartition
    /// Self-healing removes a lost replica without adding another.
    case healsByShrinking
    /// After a majority of disks is lost, replicas campaign without waiting to learn the other survivors' log lengths.
    case skipsSurvivorReports
    /// Connecting nodes do not compare their lists of past node starts, so a restore from a backup can go unnoticed.
    case mergesHistories
    /// The handshake admits a rolled-back data directory, and nodes do not compare their lists of past node starts.
    case trustsRollbacks
    /// A node's memory counts as a witness although it does not match the log.
    case trustsAnyMemory
    /// A peer counts as a witness however old the count is that it has stored.
    case trustsOldCounts
    /// A start continues with the counts that it has found.
    case repeatsCounts
    /// A node that stops while a majority goes on remains a witness.
    case witnessesAfterStop
    /// Nodes that can only witness each other need not be a majority.
    case trustsMinorities
    /// A node without a witness is let in although some group has no majority without it.
    case sparesNeededNodes
    /// A replaced data directory is refused at once, although groups may still need it.
    case retiresAtOnce
    /// After a forced recovery, the log of a learner cannot win, even if it is the longest.
    case ignoresLearnerLogs
    /// A forced recovery skips no terms, so that queue IDs are issued twice.
    case reusesQueueIDs
    /// Added replicas are recorded as complete before they have the data.
    case settlesAtOnce
    /// A former leader with a damaged entry campaigns without waiting for the other replicas.
    case campaignsWhileDamaged
    /// An idle replica never gets the node events that it has missed.
    case skipsMissedEvents
    /// The proposal window does not shrink when commits are slow.
    case ignoresSlowCommits
    /// A node that waits for the verification of its data directory counts as serving.
    case countsWaitingNodes
    /// The nodes without a replica are not told that its leader has stepped down.
    case keepsAnnouncements
}
