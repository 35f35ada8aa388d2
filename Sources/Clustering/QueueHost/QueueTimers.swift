import Primitives
import Replication

struct QueueTimers {
    /// When the sessions of an unreachable node are suspended or closed.
    var sessions = DeadlineQueue<(group: GroupID, node: NodeID)>() { didSet { update() } }
    /// When queues may expire or be deleted automatically.
    var leases = DeadlineQueue<GroupID>() { didSet { update() } }
    /// When to check whether an image is still being read.
    var images = DeadlineQueue<GroupID>() { didSet { update() } }
    /// When a stream has to write, trim, fetch or answer. `GroupID.topology` stands for the scrub of all streams.
    var streams = DeadlineQueue<GroupID>() { didSet { update() } }
    /// The earliest deadline. It is stored because the shard asks for it after every tick.
    private(set) var next = Instant.distantFuture

    private mutating func update() { next = min(sessions.next, leases.next, images.next, streams.next) }
}
