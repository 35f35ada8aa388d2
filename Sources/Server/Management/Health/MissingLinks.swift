package import Primitives

// Nodes that run and do not reach each other. Heartbeats have ways of their own: a node can be heard and take part in
// nothing, for a wrong address or a certificate that others do not know.
extension [NodeStatus] {
    /// Notes for each node that runs which others that run it is not linked with.
    package mutating func markMissingPeerLinks() {
        let running = indices.filter { self[$0].running }
        for index in running {
            self[index].not_linked = running.filter { $0 != index && !isLinked(index, $0) }.map { self[$0].name }
        }
    }

    /// Whether one of two nodes says so. Where neither says anything nothing is known against it.
    private func isLinked(_ one: Int, _ other: Int) -> Bool {
        let said = [(one, other), (other, one)].compactMap { from, to in
            self[from].cluster_links?.contains { $0.name == self[to].name }
        }
        return said.isEmpty || said.contains(true)
    }

    /// The nodes that lack a link, each with those that it lacks. Who has copies without a vote, or without what others
    /// have confirmed, is taken for one that reaches nobody: which groups could do without is not known here. So is who
    /// does not say.
    package var unlinkedPeers: [NodeID: Set<NodeID>] {
        var unlinkedPeers: [NodeID: Set<NodeID>] = [:]
        for node in self {
            guard let id = node.id, let missing = node.not_linked, !missing.isEmpty else { continue }
            unlinkedPeers[NodeID(id)] = Set(
                filter { missing.contains($0.name) }.compactMap { $0.id.map { NodeID($0) } })
        }
        let nodes = compactMap { $0.id.map { NodeID($0) } }
        for doubtful in self where doubtful.isSilent || doubtful.voteless_copies ?? 0 > 0 || doubtful.isLate {
            guard let id = doubtful.id.map({ NodeID($0) }) else { continue }
            for other in nodes where other != id {
                unlinkedPeers[other, default: []].insert(id)
                unlinkedPeers[id, default: []].insert(other)
            }
        }
        return unlinkedPeers
    }

    /// The names of each pair of running nodes that have no connection to each other.
    var unlinkedPairs: [[String]] {
        flatMap { node in (node.not_linked ?? []).filter { node.name < $0 }.map { [node.name, $0] } }
    }

    /// The same pairs as text.
    var missingPeerLinks: [String] { unlinkedPairs.map { $0.joined(separator: " with ") } }

    /// Nodes with copies that lack what others have confirmed.
    var lateNodes: [String] { filter(\.isLate).map(\.name) }

    /// Nodes that run and have not said how they are.
    var silentNodes: [String] { filter(\.isSilent).map(\.name) }
}

extension NodeStatus {
    fileprivate var isLate: Bool { late_copies ?? 0 > 0 }
    fileprivate var isSilent: Bool { running && cluster_links == nil }
}
