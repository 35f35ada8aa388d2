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
