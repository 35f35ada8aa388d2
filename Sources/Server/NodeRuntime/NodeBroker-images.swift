package import Primitives
package import QueueHost
import Replication

extension NodeBroker {
    /// Takes a point-in-time image of a queue's messages, if this node leads it; see `QueueService.openImage`.
    package func openImage(of group: GroupID, _ answer: @escaping (QueueImageAnswer) -> Void) {
        imageRequests[withShard(of: group) { $0.queues.openImage(of: group, now: .now) }] = answer
        setNeedsFlush(of: group)
    }

    /// Reads a part of an image; see `QueueService.readImage`.
    package func readImage(
        _ id: UInt64, of group: GroupID, from position: Int, _ answer: @escaping (QueueImageAnswer) -> Void
    ) {
        imageRequests[withShard(of: group) { $0.queues.readImage(id, of: group, from: position, now: .now) }] = answer
        setNeedsFlush(of: group)
    }
}
