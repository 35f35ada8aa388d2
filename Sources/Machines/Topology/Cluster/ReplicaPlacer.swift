package import Primitives

/// Chooses the nodes of replicas: distinct zones first, then the fewest replicas. It counts its own choices, so one
/// placer spreads a whole batch. A node without a zone counts as a zone of its own.
package struct ReplicaPlacer: Sendable {
    /// Zones are numbered, because a rebalance compares them millions of times. Both lists are indexed by node number.
    private var zones: [Int?] = []
    private var loads: [Int] = []
    /// The nodes that are chosen only if no other candidate is left.
    var avoided: [NodeID] = []

    package init(_ topology: Topology) {
        self.init(zones: topology.box.state.zones, loads: topology.box.state.placements.replicaCounts)
    }

    init(zones names: [NodeID: String], loads: [NodeID: Int] = [:]) {
        var zoneNames: [String] = []
        zones = Array(repeating: nil, count: names.keys.max().map { Int($0.rawValue) + 1 } ?? 0)
        for (node, name) in names {
            if !zoneNames.contains(name) { zoneNames.append(name) }
            zones[Int(node.rawValue)] = zoneNames.firstIndex(of: name)
        }
        for (node, load) in loads { count(load, on: node) }
    }

    /// Chooses one more member: in the zone with the fewest members, then the node with the fewest replicas, then the
    /// first candidate. Returns nil if all candidates are members.
    package mutating func addReplica(to members: [NodeID], among candidates: [NodeID]) -> NodeID? {
        guard let node = bestAddition(to: members, among: candidates) else { return nil }
        count(1, on: node)
        return node
    }

    /// Chooses the members of a new group, beginning with `anchor`. A node that is down is taken if too few are up, or
    /// if it improves the spread and a majority stays up: the group is then well spread once the zone is back.
    mutating func newGroup(size: Int, anchor: NodeID?, live: [NodeID], down: [NodeID] = []) -> [NodeID] {
        let size = max(1, min(size, TopologyLimit.replicas, live.count + down.count))
        var members = anchor.map { [$0] } ?? []
        var downAllowance = size - majority(of: size)
        while members.count < size {
            let downCandidate = bestAddition(to: members, among: down)
            guard var next = bestAddition(to: members, among: live) ?? downCandidate else { break }
            if let downCandidate, downAllowance > 0,
                neighbors(of: downCandidate, in: members) < neighbors(of: next, in: members)
            {
                next = downCandidate
                downAllowance -= 1
            }
            members.append(next)
        }
        for node in members { count(1, on: node) }
        return members
    }

    /// Replaces one member by a candidate if that improves the spread over zones or, with `balancesLoad`, keeps the
    /// spread and evens the load. Returns whether it did. The members stay sorted.
    mutating func improve(_ members: inout [NodeID], among candidates: [NodeID], balancesLoad: Bool) -> Bool {
        var best: (index: Int, node: NodeID)?
        var bestGain = (0, balancesLoad ? 1 : Int.max)
        for (index, old) in members.enumerated() {
            let sameZoneCount = neighbors(of: old, in: members)
            guard balancesLoad || sameZoneCount > 0 else { continue }
            var rest = members
            rest.remove(at: index)
            // If the old member is the best candidate, the gain is zero.
            guard let new = bestAddition(to: rest, among: candidates) else { continue }
            let gain = (sameZoneCount - neighbors(of: new, in: rest), load(of: old) - load(of: new))
            if gain > bestGain { (best, bestGain) = ((index, new), gain) }
        }
        guard let best else { return false }
        count(-1, on: members[best.index])
        count(1, on: best.node)
        members[best.index] = best.node
        members.sort()
        return true
    }

    private func bestAddition(to members: [NodeID], among candidates: [NodeID]) -> NodeID? {
        var best: NodeID?
        var bestRank = (Int.max, Int.max, Int.max)
        for node in candidates where !members.contains(node) {
            let rank = (avoided.contains(node) ? 1 : 0, neighbors(of: node, in: members), load(of: node))
            if rank < bestRank { (best, bestRank) = (node, rank) }
        }
        return best
    }

    package func neighbors(of node: NodeID, in members: [NodeID]) -> Int {
        guard let nodeZone = zone(of: node) else { return 0 }
        return members.count { $0 != node && zone(of: $0) == nodeZone }
    }

    private func load(of node: NodeID) -> Int { Int(node.rawValue) < loads.count ? loads[Int(node.rawValue)] : 0 }

    mutating func count(_ replicas: Int, on node: NodeID) {
        let index = Int(node.rawValue)
        if index >= loads.count { loads += repeatElement(0, count: index + 1 - loads.count) }
        loads[index] += replicas
    }

    private func zone(of node: NodeID) -> Int? { Int(node.rawValue) < zones.count ? zones[Int(node.rawValue)] : nil }
}
