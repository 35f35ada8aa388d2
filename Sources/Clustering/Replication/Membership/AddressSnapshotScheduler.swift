import Primitives
import Topology

/// Takes a snapshot of the metadata soon after a node has joined or changed its address.
///
/// A restarted node applies its log only once there is a leader, and its configuration file may list only the initial
/// members. Without the addresses in the snapshot, voters that joined later could not reach each other to vote.
final class AddressSnapshotScheduler {
    /// Lets one snapshot cover the nodes that join together.
    private static let delay = Interval.seconds(2)

    private unowned let shard: ShardContext
    private let taker: SnapshotTaker
    private(set) var nextDeadline = Instant.distantFuture
    /// The index that the snapshot must include.
    private var index = LogIndex.zero

    init(_ shard: ShardContext, taker: SnapshotTaker) {
        (self.shard, self.taker) = (shard, taker)
    }

    func nodeRegistered(_ node: NodeID, at index: LogIndex) {
        guard let replica = shard.replicas[.topology], replica.initialDescriptor.member(node) == nil else { return }
        self.index = index
        nextDeadline = min(nextDeadline, shard.now + Self.delay)
    }

    func runTimers() {
        guard nextDeadline <= shard.now else { return }
        nextDeadline = .distantFuture
        guard let replica = shard.replicas[.topology], replica.locations.base < index
        else { return }
        taker.takeNow(replica)
        // Check again later, because the snapshot may not have started, or may be abandoned.
        nextDeadline = shard.now + Self.delay
    }
}
