package import Primitives

/// A handle on a virtual host of one `Topology` and of what `Topology.apply` makes of it. It outlives the host without
/// harm: a successor of the same name has another serial. To another `Topology`, such as a snapshot that takes this
/// one's place, it may name any host: keep it no longer than the value.
package struct VirtualHostRef: Hashable, Sendable {
    let slot: UInt32
    let serial: UInt64
}

/// A handle on an exchange in its virtual host, cheaper than its name. It outlives the exchange without harm.
package struct ExchangeRef: Hashable, Sendable {
    let slot: UInt32
    let serial: UInt32
}

/// The result of routing and its scratch memory: keep one and reuse it, so that routing allocates nothing.
package struct RouteBuffer: Sendable {
    /// The queues reached: each once, oldest first.
    package internal(set) var targets: [GroupID] = []
    /// The queues that remember the message for exchanges on its way. It counts as one that goes nowhere all the same
    /// when it reached no other.
    package internal(set) var histories: [GroupID] = []
    /// An exchange was met that looks at more than the key, or at nothing: another message with the same exchange and
    /// key may route elsewhere.
    package internal(set) var dependsOnHeaders = false

    /// The steps that routing took beyond a single lookup: bindings tried, trie nodes and exchanges visited.
    package internal(set) var work = 0

    /// More routing keys of the message, besides the one that it is routed by: each exchange on the way looks at all.
    package var otherKeys: [Bytes] = []

    /// An exchange that also has subscribers which the topology does not know.
    package var bridgedExchange: ExchangeRef?
    /// Whether those subscribers want the message, so that the exchange's alternate does not get it.
    package var isBridged = false
    package internal(set) var reachedBridgedExchange = false
    /// The result depends on `isBridged`.
    package internal(set) var dependsOnBridge = false

    /// Where the message came in.
    let node: NodeID?
    /// Exchanges still to visit; those before `cursor` are done.
    var pending: [UInt32] = []
    /// Topic matching: the active nodes, and those after the next word.
    var active: [Int32] = []
    var next: [Int32] = []
    /// Per node, the step in which it became active.
    var marks: [UInt64] = []
    var step: UInt64 = 0
    var random: SeededRandom

    /// An empty buffer.
    ///
    /// - Parameters:
    ///   - seed: for exchanges that send messages anywhere.
    ///   - node: where the messages come in, for exchanges that keep them there.
    package init(seed: UInt64 = 0, at node: NodeID? = nil) {
        random = SeededRandom(seed: seed)
        self.node = node
    }

    /// Restarts the random choices, as in a new buffer.
    package mutating func reseed(_ seed: UInt64) { random = SeededRandom(seed: seed) }

    mutating func removeAll() {
        targets.removeAll(keepingCapacity: true)
        histories.removeAll(keepingCapacity: true)
        pending.removeAll(keepingCapacity: true)
        (dependsOnHeaders, reachedBridgedExchange, dependsOnBridge) = (false, false, false)
        work = 0
    }
}
