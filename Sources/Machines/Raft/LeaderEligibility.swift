/// Whether a replica is fit to lead, apart from its vote and its membership.
package struct LeaderEligibility: Sendable {
    /// False while entries of the log are damaged or unverified.
    var isLogIntact: Bool
    /// The state machine is still applying the entries that recovery found. The replica can be elected, but it tells
    /// its leader not to hand the leadership over.
    package var isReplaying = false
    /// The replica may be elected despite damaged entries, in order to replicate its log and hand the leadership over.
    package var mayLeadDamaged = false

    var mayCampaign: Bool { isLogIntact || mayLeadDamaged }
    var canServeAtOnce: Bool { isLogIntact && !isReplaying }
}
