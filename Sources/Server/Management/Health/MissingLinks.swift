import ManagementFormat
package import Primitives

// Finds running nodes that have no peer link to each other. Heartbeats travel separately, so a node with a wrong
// address or an untrusted certificate can seem alive and still replicate nothing.
extension [NodeStatus] {
    /// Sets each running node's `not_linked` to the running nodes to which it has no peer link.
    package mutating func markMissingPeerLinks() {
        let running = indices.filter { self[$0].running }
        for index in running {
            self[index].not_linked = running.filter { $0 != index && !isLinked(index, $0) }.map { self[$0].name }
        }
    }

    /// Whether either node reports the peer link. The link is assumed to exist if neither node has answered.
    private func isLinked(_ one: Int, _ other: Int) -> Bool {
        let reports = [(one, other), (other, one)].compactMap { from, to in
            self[from].cluster_links?.contains { $0.name == self[to].name }
        }
        return reports.isEmpty || reports.contains(true)
    }

    /// For each node, the peers that it cannot count on for a quorum. A node that is silent, or has non-voting or
    /// lagging replicas, counts as disconnected from all others, because the affected groups are unknown here. So does
    /// a drained node, which may stop at any moment.
    package var unlinkedPeers: [NodeID: Set<NodeID>] {
        var unlinkedPeers: [NodeID: Set<NodeID>] = [:]
        for node in self {
            guard let id = node.id, let missing = node.not_linked, !missing.isEmpty else { continue }
            unlinkedPeers[NodeID(id)] = Set(
                filter { missing.contains($0.name) }.compactMap { $0.id.map { NodeID($0) } })
        }
        let nodes = compactMap { $0.id.map { NodeID($0) } }
        for suspect in self where suspect.mayBeMissingFromQuorums {
            guard let id = suspect.id.map({ NodeID($0) }) else { continue }
            for other in nodes where other != id {
                unlinkedPeers[other, default: []].insert(id)
                unlinkedPeers[id, default: []].insert(other)
            }
        }
        return unlinkedPeers
    }

    var missingPeerLinks: [String] { unlinkedPairs.map { $0.joined(separator: " with ") } }

    /// The nodes with replicas that lack confirmed entries.
    var laggingNodes: [String] { filter(\.hasLaggingReplicas).map(\.name) }

    /// The running nodes that did not report their status.
    var silentNodes: [String] { filter(\.isSilent).map(\.name) }
}

extension NodeStatus {
    fileprivate var hasLaggingReplicas: Bool { self.late_copies ?? 0 > 0 }

    fileprivate var mayBeMissingFromQuorums: Bool {
        isSilent || isDrained || self.voteless_copies ?? 0 > 0 || hasLaggingReplicas
    }
}
