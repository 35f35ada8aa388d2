package import Primitives

/// A handle on a virtual host of one `Topology`, which stays valid across `Topology.apply`. It is safe after the host
/// is deleted, because a new host of the same name has another serial. In another `Topology`, such as one restored from
/// a snapshot, it may refer to any host, so discard it when the value is replaced.
package struct VirtualHostRef: Hashable, Sendable {
    let slot: UInt32
    let serial: UInt64
}

/// A handle on an exchange in its virtual host, cheaper than its name. It is safe to use after the exchange's deletion.
package struct ExchangeRef: Hashable, Sendable {
    let slot: UInt32
    let serial: UInt32
}

/// An exchange's choice of a destination: by a hash, at random, or instead of its alternate exchange.
package struct RouteDecision: Sendable {
    package enum Destination: Sendable {
        case queue(GroupID)
        case exchange(String)
    }

    package let exchange: String
    package var destination: Destination

    package init(exchange: String, destination: Destination) {
        self.exchange = exchange
        self.destination = destination
    }
}

/// The result of routing and its scratch memory: keep one and reuse it, so that routing allocates nothing.
package struct RouteBuffer: Sendable {
    /// The queues reached: each once, oldest first.
    package internal(set) var targets: [GroupID] = []
    /// The queues of the recent-history exchanges visited. A message that reaches only these is still unroutable.
    package internal(set) var historyQueues: [GroupID] = []
    /// The delayed-message exchanges visited, nearest first.
    package internal(set) var delayedExchanges: [String] = []
    /// The choices of the exchanges visited since the first delayed-message exchange.
    package internal(set) var decisions: [RouteDecision] = []
    package internal(set) var hasUsedAlternate = false
    /// The choices from an earlier routing of the same message, which are reused.
    package var earlierDecisions: [RouteDecision] = []
    /// Whether a visited exchange routes by headers, by properties or at random. If so, another message with the same
    /// exchange and key may be routed differently.
    package internal(set) var dependsOnHeaders = false

    /// The steps that routing took beyond a single lookup: bindings tried, trie nodes and exchanges visited.
    package internal(set) var work = 0

    /// Additional routing keys of the message. Each default, direct or topic exchange visited matches all of them.
    package var otherKeys: [Bytes] = []

    /// The exchange that also has subscribers outside the topology, such as MQTT clients.
    package var bridgedExchange: ExchangeRef?
    /// Whether any of those subscribers matches the message, which then does not go to the alternate exchange.
    package var isBridged = false
    package internal(set) var reachedBridgedExchange = false
    package internal(set) var dependsOnBridge = false

    /// The node that received the message.
    let node: NodeID?
    var pending: [UInt32] = []
    /// Topic matching: the active nodes, and those after the next word.
    var active: [Int32] = []
    var next: [Int32] = []
    /// For each trie node, the step in which it became active.
    var marks: [UInt64] = []
    var step: UInt64 = 0
    var random: SeededRandom

    /// - Parameters:
    ///   - seed: the seed for exchanges that route at random.
    ///   - node: the node that receives the messages, for `x-local-random` exchanges.
    package init(seed: UInt64 = 0, at node: NodeID? = nil) {
        random = SeededRandom(seed: seed)
        self.node = node
    }

    package mutating func reseed(_ seed: UInt64) { random = SeededRandom(seed: seed) }

    mutating func removeAll() {
        targets.removeAll(keepingCapacity: true)
        historyQueues.removeAll(keepingCapacity: true)
        pending.removeAll(keepingCapacity: true)
        if !delayedExchanges.isEmpty { (delayedExchanges, decisions, hasUsedAlternate) = ([], [], false) }
        dependsOnHeaders = false
        reachedBridgedExchange = false
        dependsOnBridge = false
        work = 0
    }
}
