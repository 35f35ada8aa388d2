package import Primitives

/// Measures how long nodes have been unreachable. It does not count time during a suspected network partition.
package struct AbsenceClock {
    private var awaySince: [NodeID: Instant] = [:]

    package init() {}

    /// Whether so many nodes are unreachable that a partition is more likely than their failure.
    package static func suggestsPartition(away: Int, of total: Int) -> Bool { away > 1 && away * 3 >= total }

    /// Records the nodes that are unreachable now. A suspected partition resets their timers, so that the nodes that
    /// are slowest to reconnect afterwards keep their replicas.
    ///
    /// - Parameter ignored: nodes whose absence does not indicate a partition. Their timers keep running.
    /// - Returns: the unreachable nodes that are not in `ignored`.
    @discardableResult
    package mutating func observe(away: [NodeID], of total: Int, ignoring ignored: [NodeID] = [], now: Instant)
        -> [NodeID]
    {
        let partitionEvidence = away.filter { !ignored.contains($0) }
        let timedNodes =
            Self.suggestsPartition(away: partitionEvidence.count, of: total) ? away.filter(ignored.contains) : away
        awaySince = Dictionary(timedNodes.map { ($0, awaySince[$0] ?? now) }, uniquingKeysWith: min)
        return partitionEvidence
    }

    /// The nodes that have been unreachable for at least `time`, sorted.
    package func nodes(awayFor time: Interval, now: Instant) -> [NodeID] {
        awaySince.filter { now - $0.value >= time }.keys.sorted()
    }
}
