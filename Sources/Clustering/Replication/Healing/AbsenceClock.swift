package import Primitives

/// Measures how long nodes have been away, while the cause is probably not the network.
package struct AbsenceClock {
    private var awaySince: [NodeID: Instant] = [:]

    package init() {}

    /// Whether so many nodes are away that they are more likely cut off than broken.
    package static func suggestsPartition(away: Int, of total: Int) -> Bool { away > 1 && away * 3 >= total }

    /// Records who is away now. During a suspected partition the time does not run, and afterwards it starts again, so
    /// that the nodes that are slowest to return keep their replicas.
    ///
    /// - Parameter ignored: nodes whose absence is no sign of a partition. Their time keeps running.
    /// - Returns: the other nodes that are away.
    @discardableResult
    package mutating func observe(away: [NodeID], of total: Int, ignoring ignored: [NodeID] = [], now: Instant)
        -> [NodeID]
    {
        let counted = away.filter { !ignored.contains($0) }
        let timed = Self.suggestsPartition(away: counted.count, of: total) ? away.filter(ignored.contains) : away
        awaySince = Dictionary(timed.map { ($0, awaySince[$0] ?? now) }, uniquingKeysWith: min)
        return counted
    }

    /// The nodes that have been away for at least `time`, sorted.
    package func nodes(awayFor time: Interval, now: Instant) -> [NodeID] {
        awaySince.filter { now - $0.value >= time }.keys.sorted()
    }
}
