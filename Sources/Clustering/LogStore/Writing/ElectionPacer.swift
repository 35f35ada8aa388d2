import Primitives

/// Keeps a slow disk from syncing the records of an election one by one.
///
/// The votes of other groups follow a vote within a round trip. In the frame after it, the commands that clients resend
/// follow the new leader's first entry as closely. Each of them would otherwise have to wait for another sync.
struct ElectionPacer: Sendable {
    private static let bounds = Interval.microseconds(300)...Interval.milliseconds(3)

    private var syncTime = Interval.zero
    /// The number of the last submission with a vote.
    private var lastVote: UInt64 = 0
    private var durable: UInt64 = 0
    private var followsVote = false

    mutating func stagedVote(submission: UInt64) { lastVote = submission }

    mutating func synced(through submission: UInt64, in time: Interval) {
        guard submission > durable else { return }
        followsVote = durable < lastVote
        durable = submission
        syncTime = (syncTime * 3 + time) / 4
    }

    func wait(addsVote: Bool) -> Interval {
        let wait = min(syncTime / 12, ElectionPacer.bounds.upperBound)
        return ElectionPacer.bounds.contains(wait) && (addsVote || followsVote || durable < lastVote) ? wait : .zero
    }
}
