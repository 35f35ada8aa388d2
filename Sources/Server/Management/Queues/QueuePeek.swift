import Gateway
import GatewayHost
import Hummingbird
import NodeRuntime
import Primitives
import Topology

/// Peeks at a queue with a single active consumer, which would receive later messages first if these were fetched and
/// requeued. Deduplicating queues are also read in place, because a fetch would release the keys.
struct QueuePeek {
    let view: NodeView

    /// The number of messages per read. The first read takes two, because their size is still unknown.
    private static let batchSizes = 2...32

    /// - Returns: nil if the queue's messages can be fetched and requeued instead.
    /// - Throws: 400 for `reject_requeue_true` on a queue that is declared as `quorum`.
    func messages(
        of name: String, _ options: MessageRequest, limit: Int, _ context: ManagementContext
    ) async throws -> [MessageJSON]? {
        let vhost = try context.part("vhost")
        let principal = context.principal
        try await view.awaitAuthorization(for: principal, in: vhost) { access, _ in
            _ = access.allows(.read, queue: name)
        }
        let found = try await view.read { broker in
            guard let queue = broker.topology.queue(name, vhost: vhost) else { return nil as QueueRecord? }
            // An exclusive queue is fetched through a channel instead, because only a channel checks its owner.
            let keepsKeys =
                options.mode == .ack_requeue_true && !queue.isExclusive
                && broker.topology.deduplication(of: queue).isActive
            guard keepsKeys || broker.loop?.hasSingleActiveConsumer(queue) == true else { return nil }
            _ = try VirtualHosts.find(vhost, principal, broker)
            guard let loop = broker.loop, Access(loop, principal, vhost: vhost).allows(.read, queue: name) else {
                throw Refusals.accessRefused
            }
            guard options.mode == .ack_requeue_true else {
                guard queue.declaredType == .quorum else { return nil }
                // A rejection counts as a delivery, so the message would have to be fetched.
                throw HTTPError(
                    .badRequest,
                    message: "the single active consumer of queue '\(name)' would receive later messages out "
                        + "of order; use ackmode ack_requeue_true instead")
            }
            return queue
        }
        guard let queue = found else { return nil }
        var peekedMessages: [MessageJSON] = []
        // `readCount` also counts unreadable messages, which are not shown.
        var readCount = 0
        var size = 0
        var largestSize = limit / QueuePeek.batchSizes.lowerBound
        while peekedMessages.count < options.count && size < limit {
            let messagesThatFit = min(max((limit - size) / max(largestSize, 1), 1), QueuePeek.batchSizes.upperBound)
            let count = min(options.count - peekedMessages.count, messagesThatFit)
            let skipped = readCount
            let batch: [PeekedMessage]? = try await view.ask { broker, done in
                guard let loop = broker.loop else { return done(.success(nil)) }
                loop.peek(at: queue, skipping: skipped, count: count) { done(.success($0)) }
            }
            guard let batch else { throw HTTPError(.notFound) }
            readCount += batch.count
            largestSize = batch.map(\.message.count).max() ?? 0
            for message in batch {
                size += message.message.count
                if let view = MessageJSON(message, options) { peekedMessages.append(view) }
            }
            guard batch.count == count else { break }
        }
        return peekedMessages
    }
}
