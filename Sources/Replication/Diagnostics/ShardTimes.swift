package import Primitives
import Raft

/// How long things took on a node since it started, in nanoseconds.
package struct ShardTimes: Hashable, Sendable {
    /// From a leader's proposal to its commit, of one entry of each group at a time.
    package var commits = BucketHistogram.times
    /// From this node's campaigns to its leaderships.
    package var elections = BucketHistogram.times
    /// From the first group without a leader until all had one again.
    package var failovers = BucketHistogram.times
}

extension Shard {
    /// Entries were committed.
    func noteCommit(_ replica: Replica) {
        guard let leadership = replica.leadership else { return }
        if leadership.awaitsCommit { note(.committed(replica.group, replica.raft.term), of: replica) }
        leadership.awaitsCommit = false
        leadership.lastProgress = now
        guard let timed = leadership.timed, replica.raft.commit >= timed.index else { return }
        leadership.commitTime = now - timed.since
        reports.times.commits.note(leadership.commitTime)
        leadership.timed = nil
    }
}
