package import Primitives
import Topology

/// Whether a routing key has MQTT subscribers on the `TopicBridge`.
package enum BridgeSubscribers {
    case absent, present
    /// The message goes to the bridge, but is otherwise routed as if it had no subscribers. It also goes to the
    /// alternate exchange, and waits for current metadata if it matches no queue.
    case unknown
}

/// Where the topology sends one message.
package struct Routing {
    let exchange: ExchangeRef
    /// The exchange's stored name, without any line breaks that the publisher included.
    let exchangeName: String
    /// The target queues, without duplicates.
    package let queues: [GroupID]
    /// The queues that the bindings lead to, before their selectors are applied.
    let matches: [GroupID]
    /// The queues that store the message for recent-history exchanges. They do not make the message routable.
    package let historyQueues: [GroupID]
    /// See `RouteBuffer`.
    let delayedExchanges: [String]
    let decisions: [RouteDecision]
    let hasUsedAlternate: Bool
    package let bridgeSubscribers: BridgeSubscribers
    let reachesBridgedExchange: Bool
    let dependsOnHeaders: Bool
    /// Whether every message with the same exchange and routing key has these targets until the topology changes.
    package let isCacheable: Bool
    /// Whether neither the targets nor the permission depend on the routing key.
    let ignoresKey: Bool
    /// The cost of routing, in the units of `PublishWorkBudget`.
    let work: Int

    /// Whether the `TopicBridge` may have MQTT subscribers for the message.
    package var reachesBridge: Bool { bridgeSubscribers != .absent }
}
