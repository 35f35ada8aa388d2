package import Primitives
import Raft

/// Latency histograms since the node started, in nanoseconds.
package struct ShardTimes: Hashable, Sendable {
    /// The time from proposal to commit on the leader, sampled for one entry of each group at a time.
    package var commits = BucketHistogram.times
    /// The time from the start of a campaign until this node became leader.
    package var elections = BucketHistogram.times
    /// The time from the first group losing its leader until all groups had one again.
    package var failovers = BucketHistogram.times
}

extension Shard {
    /// On a leader, records a commit's time and latency, and adds a term's first commit to the event journal.
    func noteCommit(_ replica: Replica) {
        guard let leadership = replica.leadership else { return }
        if leadership.awaitsCommit {
            note(.committed(replica.group, replica.raft.term), of: replica)
            reports.note(.firstCommit(replica.raft.term), of: replica, at: now)
        }
        leadership.awaitsCommit = false
        leadership.lastProgress = now
        leadership.release(from: &proposalWindow, through: replica.raft.commit)
        guard let timed = leadership.timedEntry, replica.raft.commit >= timed.index else { return }
        leadership.commitTime = now - timed.sample.time
        reports.times.commits.note(leadership.commitTime)
        if !replica.isVolatile && !planted(.ignoresSlowCommits) {
            proposalWindow.committed(timed.sample, writeTime: barriers.writeTime, now: now)
        }
        leadership.timedEntry = nil
    }
}
