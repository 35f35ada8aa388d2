package import Primitives

/// Concurrent faults and the fault-free period after them.
package struct StormRound: Hashable, Sendable {
    /// One or two, on different nodes.
    package var faults: [StormFault]
    package var quietPeriod: Interval
}

/// Generates faults deterministically from a seed. Every kind is used once before any is repeated.
package struct StormPlan: Sendable {
    private let nodes: Int
    private let kinds: [FaultKind]
    /// The only node whose data is corrupted, so that no two nodes lose the same data.
    package let victim: Int
    private var random: SeededRandom
    private var remainingKinds: [FaultKind] = []

    /// Creates a plan for nodes 1 to `nodes`, which must be at least 2.
    ///
    /// - Parameter kinds: must include a kind that is possible with this number of nodes.
    package init(seed: UInt64, kinds: [FaultKind], nodes: Int) {
        self.nodes = nodes
        self.kinds = kinds.filter { $0 != .ring || (4...5).contains(nodes) }
        precondition(nodes >= 2 && !self.kinds.isEmpty)
        random = SeededRandom(seed: seed)
        victim = 1 + Int(random.next(below: UInt64(nodes)))
    }

    package mutating func next() -> StormRound {
        var faults = [draw(nextKind(), sparing: [])]
        if !faults[0].kind.isNeverCombined && random.oneIn(3) {
            let second = nextKind()
            if second.isNeverCombined {
                remainingKinds.append(second)
            } else {
                faults.append(draw(second, sparing: [faults[0].node]))
            }
        }
        return StormRound(faults: faults, quietPeriod: .milliseconds(length(200, doublings: 4)))
    }

    private mutating func nextKind() -> FaultKind {
        if remainingKinds.isEmpty { remainingKinds = kinds.shuffled(using: &random) }
        return remainingKinds.removeLast()
    }

    private mutating func draw(_ kind: FaultKind, sparing spared: Set<Int>) -> StormFault {
        var fault = StormFault(kind: kind, node: node(sparing: spared), milliseconds: 0)
        switch kind {
        case .kill: fault.milliseconds = length(100, doublings: 6)
        case .killAll, .powerAll: fault.milliseconds = length(100, doublings: 4)
        case .stop, .power, .zone: fault.milliseconds = length(100, doublings: 5)
        case .pause: fault.milliseconds = length(100, doublings: 7)
        case .cutNode, .ring: fault.milliseconds = length(200, doublings: 6)
        case .cutPair:
            fault.peer = node(sparing: [fault.node])
            fault.milliseconds = length(200, doublings: 6)
        case .cutOneWay:
            fault.direction = random.oneIn(2) ? .out : .in
            if random.oneIn(2) { fault.peer = node(sparing: [fault.node]) }
            fault.milliseconds = length(200, doublings: 6)
        case .fillDisk: fault.milliseconds = 1_000 * (2 + random.next(below: 5))
        case .slowDisk: fault.milliseconds = length(1_000, doublings: 3)
        case .stallDisk: fault.milliseconds = length(200, doublings: 5)
        case .corrupt:
            fault.node = victim
            fault.bytes = 1 << Int(random.next(below: 8))
            fault.seed = random.next(below: 1 << 15)
            fault.isAfterKill = random.oneIn(2)
        case .disconnect: fault.node = Int(random.next(below: 1 << 20))
        }
        return fault
    }

    private mutating func node(sparing spared: Set<Int>) -> Int {
        while true {
            let node = 1 + Int(random.next(below: UInt64(nodes)))
            if !spared.contains(node) { return node }
        }
    }

    /// Returns a random duration in milliseconds. Each doubling of `shortest` is equally likely.
    private mutating func length(_ shortest: UInt64, doublings: UInt64) -> UInt64 {
        let base = shortest << random.next(below: doublings)
        return base + random.next(below: base)
    }
}
