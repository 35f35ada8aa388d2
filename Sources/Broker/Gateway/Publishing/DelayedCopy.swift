import AMQP
import Messages
import Primitives
import QuorumQueue
import Topology

/// The copy of a client's message that goes to the delay queue, the internal queue behind delayed-message exchanges.
final class DelayedCopy {
    let queue: GroupID
    /// An encoded `DelayedRoute`, to be stored in a header.
    let route: Bytes
    /// Whether the message is mandatory and has no other target. It is then returned too, as by RabbitMQ's plugin.
    let isAlsoReturned: Bool

    init(for queue: GroupID, _ route: DelayedRoute, isAlsoReturned: Bool) {
        self.isAlsoReturned = isAlsoReturned
        self.queue = queue
        self.route = route.encoded()
    }

    /// - Returns: the sequence number; 0 when the session is gone.
    @inline(never)
    func publish(
        _ head: borrowing EnvelopeHead, _ body: UnsafeRawBufferPointer, _ options: PublishOptions,
        in session: SessionID, of handle: QueueHandle
    ) -> UInt64 {
        var options = options
        // Only the final target queues deduplicate by ID, because a publisher may number messages per queue.
        if !options.isLinked { options.publishingID = nil }
        return head.withUnsafeBytes { bytes in
            guard let view = try? MessageView(bytes), let scan = try? PropertyScan(view.properties) else {
                preconditionFailure("the publisher has checked its head")
            }
            let head = DelayedRoute.head(of: view, scan, with: route)
            return handle.publish(session, options, head, body, checksKey: false)
        }
    }
}
