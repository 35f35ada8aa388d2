/// A consensus rule that the simulator breaks on purpose, either in `RaftCore` or in the code that drives it.
package enum RaftBug: Sendable {
    /// A leader commits entries of earlier terms by counting replicas (figure 8 of the Raft paper).
    case countsEarlierTerms
    /// A leader proposes a configuration before it has committed an entry of its own term.
    case changesBeforeBarrier
    /// A leader proposes a configuration while the previous one is uncommitted.
    case changesTwice
    case countsLearners
    /// After a node is removed and added again, votes and acknowledgements from its old replica count for the new one.
    case countsDismissed
    /// A leader keeps a follower's acknowledgements after the follower has restarted.
    case trustsRestarted
    /// A leader counts itself although its configuration does not include it.
    case countsItselfRemoved
    /// An entry is replaced during its disk write. That write's completion marks the new entry as durable (ra #516).
    case countsOverwrittenWrites
    /// A leader counts its own entries before they are durable (etcd #14370).
    case countsUnwritten
    /// A voter that still hears its leader helps to elect another one.
    case ignoresLeader
    case skipsPreVote
    /// A restarted replica campaigns in a term in which it may have asked for votes before.
    case reusesTerm
    case countsUnsyncedVote
    /// An append truncates everything after its previous index, including matching and newer entries.
    case truncatesMatching
    /// A follower adopts the leader's commit index beyond the entries that are known to match the leader's log.
    case commitsUnverified
    /// A voter grants its vote without comparing logs.
    case votesBlindly
    /// A follower accepts an append without comparing the previous entry's term.
    case joinsBlindly
    /// Leadership is transferred to a replica with an incomplete log, and voters accept that.
    case transfersBlindly
    /// A leader answers a read before a quorum has confirmed its leadership.
    case readsWithoutEcho
    /// After a forced recovery, a replica that is no member campaigns like a learner.
    case leadsAsStranger
    case promotesAtOnce
    case appliesUncommitted
    case installsBeforeDurable
}
