package import Primitives

/// A leader's measure of whether a learner has caught up enough to be promoted to voter.
///
/// In a busy group, a learner with a slower disk always lags by some entries. Progress is therefore measured in rounds:
/// within one second, the learner must store everything that was committed when the round began (Raft dissertation,
/// section 4.2.1).
package struct CatchUp: Sendable {
    /// A learner that lacks at most this many committed entries has caught up, however long its rounds take.
    private static let lagTolerance: UInt64 = 16
    private static let roundLimit = Interval.seconds(1)
    /// After this long without progress by the learner, other groups' membership changes go first.
    private static let timeout = Interval.seconds(5)

    /// The index that the learner must reach to complete the current catch-up round.
    private var goal: LogIndex
    private var roundBegan: Instant
    private var progress: LogIndex
    private var lastProgressAt: Instant
    /// Whether the leader has proposed the current membership again, in case the learner's disk has lost it.
    var wasConfigurationRepeated = false

    /// - Parameters:
    ///   - counted: the learner's match index, as far as it was acknowledged while the learner was eligible to vote.
    ///   - commit: the leader's commit index.
    package init(commitMatch: LogIndex, commit: LogIndex, now: Instant) {
        progress = commitMatch
        goal = commit
        roundBegan = now
        lastProgressAt = now
    }

    /// Updates the learner's progress, and returns whether it can be promoted to voter.
    ///
    /// - Parameter received: the learner's match index, including what it acknowledged while barred from voting.
    package mutating func isComplete(
        commitMatch: LogIndex, commit: LogIndex, received: LogIndex = .zero, now: Instant
    ) -> Bool {
        // A learner that has nearly the whole log but is still barred from voting counts as making no progress.
        let reachedIndex = isNear(received, commit: commit) ? commitMatch : max(commitMatch, received)
        if reachedIndex > progress {
            progress = reachedIndex
            lastProgressAt = now
        }
        // A learner close to the commit index has caught up, unless its log is still empty.
        if isNear(commitMatch, commit: commit) { return true }
        guard commitMatch >= goal else { return false }
        let wasRoundShort = now - roundBegan < CatchUp.roundLimit
        goal = commit
        roundBegan = now
        return wasRoundShort
    }

    /// Whether `index` is nonzero and at most `lagTolerance` entries behind the commit index.
    func isNear(_ index: LogIndex, commit: LogIndex) -> Bool {
        index > .zero && index.rawValue + CatchUp.lagTolerance >= commit.rawValue
    }

    package func isStuck(now: Instant) -> Bool { now - lastProgressAt >= CatchUp.timeout }
}
