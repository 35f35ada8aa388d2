package import Primitives

/// Detects when this node has leaderless groups for much longer than an election takes, usually for lack of a quorum.
package struct LeaderlessMonitor {
    package enum Verdict: Hashable {
        /// The given number of groups have no leader and are unavailable.
        case lost(Int)
        case regained
    }

    private static let timeout = Interval.seconds(5)

    private var since: Instant?
    private var isReported = false

    package init() {}

    mutating func postpone() { since = nil }

    /// Returns the change to report to the operator, if any, given the current number of leaderless groups.
    package mutating func check(leaderless: Int, at now: Instant) -> Verdict? {
        guard leaderless > 0 else {
            defer { self = LeaderlessMonitor() }
            return isReported ? .regained : nil
        }
        let since = self.since ?? now
        self.since = since
        guard !isReported, now - since >= LeaderlessMonitor.timeout else { return nil }
        isReported = true
        return .lost(leaderless)
    }
}
