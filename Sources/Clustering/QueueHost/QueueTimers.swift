import Primitives
import Replication

struct QueueTimers {
    /// When the sessions of an unreachable node are suspended or closed.
    var sessions = DeadlineQueue<(group: GroupID, node: NodeID)>() { didSet { update() } }
    var autoDeletions = DeadlineQueue<GroupID>() { didSet { update() } }
    /// When to check whether a backup is still reading its view of a queue (`QueueImage`).
    var images = DeadlineQueue<GroupID>() { didSet { update() } }
    /// When a `ForwardingHold` stops waiting for the messages under way, and when it ends.
    var holds = DeadlineQueue<(group: GroupID, id: UInt64)>() { didSet { update() } }
    /// The timers of each stream replica. `GroupID.topology`, which is no stream, keys the scrub of all stream files.
    var streams = DeadlineQueue<GroupID>() { didSet { update() } }
    /// The earliest deadline. It is stored because the shard asks for it after every tick.
    private(set) var next = Instant.distantFuture

    private mutating func update() {
        next = min(sessions.next, autoDeletions.next, images.next, holds.next, streams.next)
    }
}
