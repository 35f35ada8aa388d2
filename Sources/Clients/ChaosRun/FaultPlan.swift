package import Bench
package import FaultProbes
package import LocalCluster
import Primitives

package enum RunFaultKind: Hashable, Sendable {
    case node(FaultKind)
    /// A killed node stays down until its clients have moved to another.
    case down
    case connection(ConnectionFault)

    package static let defaults: [RunFaultKind] =
        clientDefaults + [.kill, .stop, .pause, .cutNode, .cutPair, .cutOneWay].map(node)
    /// A seed shuffles this list, so any change to it changes the meaning of every seed.
    private static let clientDefaults = [.reset, .silence, .loseConfirms, .loseAcks, .block].map(connection) + [.down]
    private static let clientFaults = clientDefaults + [.latency, .bandwidth].map(connection)

    package var name: String {
        switch self {
        case .node(let kind): kind.rawValue
        case .down: "down"
        case .connection(let kind): kind.rawValue
        }
    }

    package var stormKind: FaultKind? { if case .node(let kind) = self { kind } else { nil } }

    package static func named(in list: FaultList, among offered: [FaultKind]) throws(BenchError) -> [RunFaultKind] {
        var kinds: [RunFaultKind] = []
        for name in list.names.isEmpty ? [""] : list.names {
            if let kind = clientFaults.first(where: { $0.name == (name == "disconnect" ? "reset" : name) }) {
                kinds.append(kind)
            } else {
                guard name != "all", name != "none" else {
                    throw .invalidOption("--faults takes '\(name)' only by itself")
                }
                kinds += try FaultList(name).stormKinds(among: offered, besides: clientFaults.map(\.name)).map(node)
            }
        }
        return kinds
    }
}

package enum RunFault: Hashable, Sendable {
    case node(StormFault)
    case down(node: Int)
    /// `seconds` is 0 for a reset and for the faults that drop data.
    case connection(ConnectionFault, seconds: Double)
}

/// Generates the faults of a run from a seed. Every kind is used once before any is repeated.
package struct FaultPlan: Sendable {
    package let isDefault: Bool
    private let kinds: [RunFaultKind]
    private let nodes: Int
    private var random: SeededRandom
    /// Draws the node faults, so that a list of only node faults gives the same sequence as `warren storm`.
    private var storm: StormPlan?
    private var drawn: [StormFault] = []
    private var remainingKinds: [RunFaultKind] = []

    /// - Parameter kinds: not empty; nil for the default faults.
    package init(seed: UInt64, kinds: [RunFaultKind]?, nodes: Int) {
        isDefault = kinds == nil
        self.kinds = kinds ?? RunFaultKind.defaults
        self.nodes = nodes
        random = SeededRandom(seed: seed)
        let stormKinds = self.kinds.compactMap(\.stormKind)
        storm = stormKinds.isEmpty ? nil : StormPlan(seed: seed, kinds: stormKinds, nodes: nodes)
        guard isDefault else { return }
        // Start with the faults that expose the most bugs, because a short test sees only the first few.
        let first = [.connection(.loseAcks)] + [RunFaultKind.down, .connection(.loseConfirms)].shuffled(using: &random)
        remainingKinds = first + self.kinds.filter { !first.contains($0) }.shuffled(using: &random)
    }

    /// Whether the faults are meant for AMQP connections. Node faults also suit clients that the relay cannot see.
    var needsClient: Bool { isDefault || kinds.allSatisfy { if case .connection = $0 { true } else { false } } }

    package mutating func next() -> RunFault {
        if remainingKinds.isEmpty { remainingKinds = kinds.shuffled(using: &random) }
        switch remainingKinds.removeFirst() {
        case .node:
            if drawn.isEmpty { drawn = storm?.next().faults ?? [] }
            return .node(drawn.removeFirst())
        case .down: return .down(node: 1 + Int(random.next(below: UInt64(nodes))))
        case .connection(let kind):
            let hasDuration = [.silence, .block, .latency, .bandwidth].contains(kind)
            return .connection(kind, seconds: hasDuration ? Double(2 + random.next(below: 6)) : 0)
        }
    }
}
