package import Primitives

/// Which nodes this node and each of its peers can reach.
///
/// Clients' commands go directly to a queue's leader. When only one peer link is cut, the leader keeps its majority,
/// but the clients of the node behind that link are not served. A leader therefore hands over to a voter that has
/// reached more nodes for some time.
package struct Connectivity {
    /// How long a peer must reach more nodes before leaderships move to it. Nodes notice failures at different times.
    static let settlingTime = Interval.seconds(2)

    private(set) var own: Set<NodeID> = []
    private var reports: [NodeID: Set<NodeID>] = [:]
    /// The peers that reach more or fewer nodes than this one, and since when.
    private var differences: [NodeID: (isBetter: Bool, since: Instant)] = [:]
    /// When the leaderships are next checked for a better connected voter.
    var nextReview = Instant.distantFuture

    /// How many more nodes a peer reaches than this node does; zero if the peer has not reported.
    func advantage(of peer: NodeID) -> Int { reports[peer].map { $0.count - own.count } ?? 0 }

    /// The peers that have reached more nodes than this one for at least `time`.
    func betterPeers(for time: Interval, now: Instant) -> [NodeID] {
        differences.filter { $0.value.isBetter && now - $0.value.since >= time }.keys.sorted()
    }

    var hasBetterPeer: Bool { differences.values.contains(where: \.isBetter) }

    mutating func report(_ nodes: Set<NodeID>, by peer: NodeID) { reports[peer] = nodes }

    mutating func forget(_ peer: NodeID) {
        reports[peer] = nil
        differences[peer] = nil
    }

    /// Compares the nodes that each peer reaches with those that this node reaches now.
    /// - Returns: the peers that reached fewer nodes for some time, have recovered, and may get their leaderships back.
    mutating func update(own nodes: Set<NodeID>, now: Instant) -> [NodeID] {
        own = nodes
        var recovered: [NodeID] = []
        for peer in reports.keys.sorted() {
            let isBetter = advantage(of: peer) == 0 ? nil : advantage(of: peer) > 0
            let before = differences[peer]
            guard isBetter != before?.isBetter else { continue }
            differences[peer] = isBetter.map { ($0, now) }
            if let before, !before.isBetter, now - before.since >= Connectivity.settlingTime / 2 {
                recovered.append(peer)
            }
        }
        nextReview = hasBetterPeer ? min(nextReview, now + Connectivity.settlingTime) : .distantFuture
        return recovered
    }

    package static func decode(_ content: Bytes) throws(DecodingFailure) -> Set<NodeID> {
        try content.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            var nodes: Set<NodeID> = []
            while !reader.isAtEnd { nodes.insert(NodeID(try reader.read())) }
            return nodes
        }
    }
}
