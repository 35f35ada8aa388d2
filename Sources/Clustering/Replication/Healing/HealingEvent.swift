package import Primitives

package enum HealingEvent: Hashable, Sendable {
    case started(lost: [NodeID])
    /// All queues that could be rebuilt are done. The `remaining` queues are retried later.
    case finished(remaining: Int)
    /// So many nodes are unreachable that the cause is probably a network partition.
    case suspended(away: Int, of: Int)
}
