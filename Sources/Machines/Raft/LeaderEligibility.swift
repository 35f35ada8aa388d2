/// Whether a replica's log and state machine are fit for leading. Voting rights and membership are checked elsewhere.
package struct LeaderEligibility: Sendable {
    /// False while log entries are damaged, or must still be compared with a leader's log after a crash.
    var isLogIntact: Bool
    /// The state machine is still applying the entries that recovery found. The replica can be elected, but it tells
    /// its leader not to hand the leadership over.
    package var isReplaying = false
    /// The replica may be elected despite damaged entries, in order to replicate its log and hand the leadership over.
    package var mayLeadDamaged = false

    var mayCampaign: Bool { isLogIntact || mayLeadDamaged }
    var canServeAtOnce: Bool { isLogIntact && !isReplaying }
}
