import Primitives

/// Delays writes briefly during an election, so that a slow disk does not sync the election's records one by one.
///
/// Two writes are delayed. A write with a vote waits for the votes of other groups, which arrive within a round trip.
/// The next write, with the new leader's first entry, waits for the commands that clients resend.
struct ElectionPacer: Sendable {
    private static let delayBounds = Interval.microseconds(300)...Interval.milliseconds(3)

    private var syncTime = Interval.zero
    private var lastVoteSubmission: UInt64 = 0
    private var lastDurableSubmission: UInt64 = 0
    private var followsVote = false

    mutating func stagedVote(submission: UInt64) { lastVoteSubmission = submission }

    mutating func synced(through submission: UInt64, in time: Interval) {
        guard submission > lastDurableSubmission else { return }
        followsVote = lastDurableSubmission < lastVoteSubmission
        lastDurableSubmission = submission
        syncTime = (syncTime * 3 + time) / 4
    }

    func wait(addsVote: Bool) -> Interval {
        let wait = min(syncTime / 12, ElectionPacer.delayBounds.upperBound)
        return ElectionPacer.delayBounds.contains(wait)
            && (addsVote || followsVote || lastDurableSubmission < lastVoteSubmission) ? wait : .zero
    }
}
