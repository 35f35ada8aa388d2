import Primitives
import Raft
import Topology

// Nodes without a copy of a queue are told who leads it: they send its clients' commands there, and tell people.
extension Shard {
    /// A leadership as its leader told of it.
    struct DistantLeader {
        var node: NodeID
        var term: Term
    }

    /// This node begins to lead a queue, or other nodes have it now.
    func announce(_ replica: Replica) {
        guard !replica.isVolatile, replica.queue != nil else { return }
        for peer in peerNodes where replica.descriptor.member(peer) == nil { tell(peer, of: [replica]) }
    }

    /// A peer may know nothing of what is led here.
    func announceLed(to peer: NodeID) {
        let led = allReplicas.filter { replica in
            replica.isServing && !replica.isVolatile && replica.queue != nil
                && replica.descriptor.member(peer) == nil
        }
        tell(peer, of: led)
    }

    private func tell(_ peer: NodeID, of led: [Replica]) {
        // An older release takes no such message.
        guard topology.isEnabled(.membership), !led.isEmpty, peers[peer]?.isLinked ?? false else { return }
        send(.leadershipNews, leaderships: led.map { ($0.group, $0.raft.term) }, to: peer)
    }

    func received(news content: Bytes, from node: NodeID) throws(DecodingFailure) {
        // It takes leaderships again.
        if content.isEmpty { awaitLeaderReturn(of: node) }
        for (group, term) in try Shard.decodeLeaderships(content) where !topology.isDeleted(group) {
            if let known = elections.distantLeaders[group], known.term >= term { continue }
            elections.distantLeaders[group] = DistantLeader(node: node, term: term)
            if replicas[group] == nil { output.leaderChanges.append((group, node, term)) }
        }
    }
}
