/// A suspicion of a leader. The history and the timelines find a failover's cause by this one rule, so that they agree.
///
/// Times are in microseconds, on one clock.
struct LeaderSuspicion {
    /// A suspicion explains the loss of a leader only if it came at most this long before.
    private static let window = 2_000_000

    /// As in the events API.
    let reason: String
    let suspectedAt: Int
    /// How long the leader had been silent or stalled by then.
    let duration: Int

    var lastSeenAlive: Int { suspectedAt - duration }

    /// Returns the last suspicion before a replica gave up its leader. A replica that first learned of the failure from
    /// a candidate has none, so its first one until the election counts.
    ///
    /// - Parameter suspicions: oldest first.
    static func among(_ suspicions: [LeaderSuspicion], lostAt: Int, electedAt: Int) -> LeaderSuspicion? {
        suspicions.last { (lostAt - window...lostAt).contains($0.suspectedAt) }
            ?? suspicions.first { $0.suspectedAt > lostAt && $0.suspectedAt <= electedAt }
    }
}
