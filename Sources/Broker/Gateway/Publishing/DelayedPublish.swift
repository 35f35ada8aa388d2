import AMQP
import Logging
import Messages
import Primitives
import QuorumQueue
import Topology

/// Decides whether a publisher's current message, which has reached a delayed exchange, goes to the delay queue.
struct DelayedPublish {
    enum Decision {
        case notDelayed
        /// The local metadata may lack a binding whose queue should get the message immediately.
        case awaitMetadata
        case createDelayQueue
        case delayed(DelayedCopy, targets: [GroupID])
    }

    let gateway: GatewayContext
    let vhost: String
    let state: PublishState
    let routing: Routing
    let route: DelayedRoute

    /// - Parameter isLast: the message is not routed again, even if it has no target.
    func decide(isLast: Bool) -> Decision {
        guard state.options.delay != nil else { return .notDelayed }
        let topology = gateway.node.topology
        let isReturned = state.mandatory && routing.queues.isEmpty && routing.bridgeSubscribers != .present
        func keepsReturnedMessages(_ exchange: String) -> Bool {
            topology.exchange(exchange, vhost: vhost)?.arguments["x-delayed-keep-returned"]?.flag != false
        }
        guard !isReturned || route.exchanges.contains(where: keepsReturnedMessages) else { return .notDelayed }
        guard isLast || !routing.queues.isEmpty else { return .awaitMetadata }
        guard let queue = topology.queue(QueueRecord.delayQueueName, vhost: vhost) else { return .createDelayQueue }
        if isReturned { logKeptReturn(by: route.exchanges[0], in: vhost) }
        return .delayed(
            DelayedCopy(for: queue.group, route, isAlsoReturned: isReturned),
            targets: routing.queues.filter { !route.streams.contains($0) } + [queue.group])
    }

    /// Logs the first message of a delayed exchange that is both returned and kept. A publisher that repeats returned
    /// messages duplicates them.
    private func logKeptReturn(by exchange: String, in vhost: String) {
        guard gateway.connectionCount.isFirstKeptReturn(by: exchange, in: vhost) else { return }
        gateway.logger.warning(
            """
            a returned message is kept for queues that are bound later, so publishing it again duplicates it; \
            to keep none, delete the exchange and declare it with x-delayed-keep-returned: false
            """,
            metadata: ["exchange": "\(exchange)", "vhost": "\(vhost)"])
    }
}
