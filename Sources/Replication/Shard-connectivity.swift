import Primitives
import Raft
import Topology

// Keeps leaderships on nodes that all other nodes can reach; see `Connectivity`.
extension Shard {
    private static let reviewInterval = Interval.milliseconds(500)
    /// A node is not ready when a partial partition has kept a queue's leader from it for this long.
    private static let partitionTimeout = Interval.seconds(5)

    /// Whether a node is heard and can be sent messages. This node reaches itself.
    func reaches(_ other: NodeID) -> Bool { other == node || isUp(other) && isLinked(other) }

    /// Whether the release of a linked peer knows a feature, so that it can be sent the feature's messages.
    func linkedPeer(_ peer: NodeID, knows feature: ClusterFeature) -> Bool {
        isLinked(peer) && peers[peer]?.featureLevel ?? .first >= feature.level
    }

    /// Tells the peers if the set of reachable nodes has changed.
    ///
    /// - Parameter newLink: a peer that is told in any case.
    func updateConnectivity(newLink: NodeID? = nil) {
        let nodes = peerNodes.filter(reaches)
        let hasChanged = Set(nodes) != elections.connectivity.own
        for peer in elections.connectivity.update(own: Set(nodes), now: now) { awaitLeaderReturn(of: peer) }
        for peer in peerNodes where (hasChanged || peer == newLink) && linkedPeer(peer, knows: .partialPartitions) {
            peers.outboxes[peer]?.outbox.append(.reachableNodes, group: .topology) { writer in
                for other in nodes { writer.write(other.rawValue) }
            }
        }
    }

    func received(reachableNodes content: Bytes, from peer: NodeID) throws(DecodingFailure) {
        let nodes = try Connectivity.decode(content)
        guard isLinked(peer) else { return }
        elections.connectivity.report(nodes, by: peer)
        updateConnectivity()
    }

    /// Queues the leaderships that a better connected voter should take.
    func reviewConnectivity() {
        guard elections.connectivity.nextReview <= now else { return }
        elections.connectivity.nextReview = now + Shard.reviewInterval
        guard !elections.returns.hasGroups else { return }
        elections.returns.add(allReplicas.filter { betterConnectedVoter(of: $0) != nil }.map(\.group), now: now)
    }

    /// Returns a voter that has lastingly reached more nodes than this leader, and could take over.
    func betterConnectedVoter(of replica: Replica) -> NodeID? {
        guard replica.isServing, elections.connectivity.hasBetterPeer, let voter = bestSuccessor(of: replica) else {
            return nil
        }
        let better = elections.connectivity.betterPeers(for: Connectivity.settlingTime, now: now)
        return better.contains(voter) ? voter : nil
    }

    /// The number of queues that this node cannot serve because their leader is probably on a node that only others
    /// can reach.
    var partitionedQueues: Int {
        guard leaderlessGroups > 0,
            !elections.connectivity.betterPeers(for: Shard.partitionTimeout, now: now).isEmpty
        else { return 0 }
        return allReplicas.count { replica in
            replica.knownLeader == nil && hearsMajority(replica) && !replica.peers.allSatisfy(reaches)
        }
    }
}
