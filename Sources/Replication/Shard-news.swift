package import Primitives
import Raft
import Topology

// Nodes without a copy of a queue are told who leads it: they send its clients' commands there, and tell people.
extension Shard {
    /// A leadership as its leader told of it.
    struct DistantLeader {
        var node: NodeID
        var term: Term
    }

    /// Returns the leader of a group and its term, as far as this node knows. For a group without a replica here and
    /// without an announced leader, returns a member that is up and can redirect, with term 0.
    package func leader(of group: GroupID) -> (node: NodeID?, term: Term) {
        if let replica = replicas[group] { return (replica.knownLeader, replica.raft.term) }
        if let distant = elections.distantLeaders[group], isUp(distant.node) { return (distant.node, distant.term) }
        let members = topology.queue(group: group)?.members ?? []
        return (members.first { isUp($0) }, .zero)
    }

    /// This node begins to lead a queue, or other nodes have it now.
    func announce(_ replica: Replica) {
        guard !replica.isVolatile, replica.machine?.servesOtherNodes == true else { return }
        for peer in peerNodes where replica.descriptor.member(peer) == nil { tell(peer, of: [replica]) }
    }

    /// A peer may know nothing of what is led here.
    func announceLed(to peer: NodeID) {
        let led = allReplicas.filter { replica in
            replica.isServing && !replica.isVolatile && replica.machine?.servesOtherNodes == true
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
