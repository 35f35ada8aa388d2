/// Whether a replica's log and state machine are fit for leading. Voting rights and membership are checked elsewhere.
package struct LeaderEligibility: Sendable {
    /// False while log entries are damaged, or must still be compared with a leader's log after a crash.
    var isLogIntact: Bool
    /// Whether the state machine is still replaying the log after a restart. The replica can win an election, but it
    /// asks the leader not to choose it for a leadership transfer.
    package var isReplaying = false
    /// Lets a replica with damaged log entries campaign, as a last resort when the group stays without a leader. If it
    /// wins, it replicates its log and then transfers the leadership.
    package var mayLeadDamaged = false
    /// Lets a learner campaign after a forced recovery. If it wins, it steps down once the voters have its log.
    package var mayLeadAsLearner = false
    /// Whether the replica must not be a candidate in the next term; see `RestoredLog.mayHaveCampaigned`.
    var mustSkipNextTerm = false

    var mayCampaign: Bool { isLogIntact || mayLeadDamaged }
    var canServeAtOnce: Bool { isLogIntact && !isReplaying }
}
