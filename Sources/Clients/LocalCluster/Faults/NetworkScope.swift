/// The traffic from one node to another, whichever of them opened the connection.
package struct Direction: Hashable, Sendable {
    let from: Int
    let to: Int

    package init(from: Int, to: Int) {
        self.from = from
        self.to = to
    }

    var reversed: Direction { Direction(from: to, to: from) }
}

/// The traffic that a network fault affects.
package struct NetworkScope {
    package enum TrafficDirection: String, CaseIterable, Sendable {
        /// The traffic that the node sends.
        case out
        case `in`
    }

    /// Equal scopes have equal names, so that a repeated fault replaces the earlier one.
    let name: String
    let directions: [Direction]
    /// The subject of a sentence, such as "Packets from node 1 to its peers".
    package let traffic: String
    /// A sentence that describes cutting this traffic, without the full stop.
    package let cut: String

    /// - Parameters:
    ///   - peer: nil for all other members.
    ///   - direction: nil for both.
    package init(_ node: ClusterNode, peer: ClusterNode?, direction: TrafficDirection?) throws(LocalFailure) {
        let nodeNumber = node.number
        guard peer?.number != nodeNumber else { throw .failed("node \(nodeNumber) cannot be cut off from itself") }
        let peerNumbers = peer.map { [$0.number] } ?? node.cluster.members.map(\.number).filter { $0 != nodeNumber }
        guard !peerNumbers.isEmpty else { throw .failed("node \(nodeNumber) has no peers") }
        let outgoing = peerNumbers.map { Direction(from: nodeNumber, to: $0) }
        directions = (direction == .in ? [] : outgoing) + (direction == .out ? [] : outgoing.map(\.reversed))
        name = "\(nodeNumber)/\(peer.map { "\($0.number)" } ?? "all")/\(direction?.rawValue ?? "out+in")"
        let peers = peer.map { "node \($0.number)" } ?? "its peers"
        traffic =
            switch direction {
            case .out: "Packets from node \(nodeNumber) to \(peers)"
            case .in: "Packets from \(peers) to node \(nodeNumber)"
            case nil: "Packets between node \(nodeNumber) and \(peers)"
            }
        cut = direction == nil ? "Node \(nodeNumber) is cut off from \(peers)" : "\(traffic) are dropped"
    }

    /// The traffic between all members, or with `isRing` only between those that are not neighbours.
    package init(_ cluster: Cluster, isRing: Bool) throws(LocalFailure) {
        let nodes = try cluster.requireMembers().map(\.number)
        guard !isRing || (4...5).contains(nodes.count) else {
            throw .failed("a ring needs four or five nodes, not \(nodes.count)")
        }
        let distances = isRing ? 2..<nodes.count - 1 : 1..<nodes.count
        directions = nodes.indices.flatMap { index in
            distances.map { Direction(from: nodes[index], to: nodes[(index + $0) % nodes.count]) }
        }
        name = isRing ? "ring" : "all"
        traffic = "Packets between the nodes"
        cut = isRing ? "Every node can reach only its two neighbours" : "No node can reach another"
    }
}
