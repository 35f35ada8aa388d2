package import Primitives

/// Which nodes this node and each of its peers can reach.
///
/// Each node forwards its clients' commands directly to a queue's leader. If only the link between those two nodes is
/// cut, the leader keeps its majority, but those clients are not served. A leader therefore hands over to a voter that
/// has been connected to more nodes than the leader for some time.
package struct Connectivity {
    /// How long a peer must be connected to more nodes than this node before leaderships move to it. A brief difference
    /// means nothing, because nodes notice a failure at different times.
    static let requiredStableTime = Interval.seconds(2)

    /// How long a node of a large cluster collects new connections before it reports them to all peers.
    static let reportDelay = Interval.milliseconds(250)

    private(set) var own: Set<NodeID> = []
    private var reachedByPeer: [NodeID: Set<NodeID>] = [:]
    /// The peers that are connected to more or fewer nodes than the local node is, and since when.
    private var differences: [NodeID: (isBetter: Bool, since: Instant)] = [:]
    /// When the leaderships are next checked for a better connected voter.
    var nextReview = Instant.distantFuture
    /// When the peers are next sent this node's changed set of reachable nodes.
    var nextReport = Instant.distantFuture

    /// How many more nodes a peer reaches than this node does; zero if the peer has not reported.
    func extraReachableNodes(of peer: NodeID) -> Int { reachedByPeer[peer].map { $0.count - own.count } ?? 0 }

    func betterPeers(for time: Interval, now: Instant) -> [NodeID] {
        differences.filter { $0.value.isBetter && now - $0.value.since >= time }.keys.sorted()
    }

    var hasBetterPeer: Bool { differences.values.contains(where: \.isBetter) }

    mutating func report(_ nodes: Set<NodeID>, by peer: NodeID) { reachedByPeer[peer] = nodes }

    func peersReaching(of node: NodeID) -> [NodeID] { reachedByPeer.filter { $0.value.contains(node) }.map(\.key) }

    func nodesAlsoReached(by peer: NodeID) -> Set<NodeID> { own.intersection(reachedByPeer[peer] ?? []) }

    mutating func forget(_ peer: NodeID) {
        reachedByPeer[peer] = nil
        differences[peer] = nil
    }

    /// Compares the nodes that each peer reaches with those that this node reaches now.
    /// - Returns: the peers that are no longer worse connected than this node, and so may get their leaderships back.
    mutating func update(own nodes: Set<NodeID>, now: Instant) -> [NodeID] {
        own = nodes
        var recoveredPeers: [NodeID] = []
        for peer in reachedByPeer.keys.sorted() {
            let isBetter = extraReachableNodes(of: peer) == 0 ? nil : extraReachableNodes(of: peer) > 0
            let previousDifference = differences[peer]
            guard isBetter != previousDifference?.isBetter else { continue }
            differences[peer] = isBetter.map { ($0, now) }
            if let previousDifference, !previousDifference.isBetter,
                now - previousDifference.since >= Connectivity.requiredStableTime / 2
            {
                recoveredPeers.append(peer)
            }
        }
        nextReview = hasBetterPeer ? min(nextReview, now + Connectivity.requiredStableTime) : .distantFuture
        return recoveredPeers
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
