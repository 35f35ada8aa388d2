package import Primitives
package import QueueHost
import Replication

extension NodeBroker {
    /// Takes a point-in-time image of a queue's messages, if this node leads it; see `QueueService.openImage`.
    package func openImage(of group: GroupID, hold: UInt64?, _ answer: @escaping (QueueImageAnswer) -> Void) {
        imageRequests[shard.workers.withShard(of: group) { $0.queues.openImage(of: group, hold: hold, now: .now) }] =
            answer
        setNeedsFlush(of: group)
    }

    /// Holds back what the broker forwards from a queue; see `QueueService.holdForwarding`.
    package func holdForwarding(of group: GroupID, for lease: Interval, _ answer: @escaping (QueueImageAnswer) -> Void)
    {
        imageRequests[
            shard.workers.withShard(of: group) { $0.queues.holdForwarding(of: group, for: lease, now: .now) }] = answer
        setNeedsFlush(of: group)
    }

    /// Keeps an image and ends its hold; see `QueueService.renewImage`.
    package func renewImage(_ id: UInt64, of group: GroupID) -> Bool {
        defer { setNeedsFlush(of: group) }
        return shard.workers.withShard(of: group) { $0.queues.renewImage(id, of: group, now: .now) }
    }

    /// Reads a part of an image; see `QueueService.readImage`.
    package func readImage(
        _ id: UInt64, of group: GroupID, from position: Int, _ answer: @escaping (QueueImageAnswer) -> Void
    ) {
        imageRequests[
            shard.workers.withShard(of: group) { $0.queues.readImage(id, of: group, from: position, now: .now) }] =
            answer
        setNeedsFlush(of: group)
    }
}
