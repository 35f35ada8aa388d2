package import Primitives
import Raft
import Topology

// Which nodes work, and which are the members of a group.
extension ShardContext {
    /// The other nodes of the cluster, ascending. Until the membership is known, these are the configured nodes.
    package var peerNodes: [NodeID] { peers.nodes }

    package func takeKeptPeers() -> [NodeID]? { peers.takeKeptPeers() }

    package func isLinked(_ other: NodeID) -> Bool { peers[other]?.isLinked ?? false }

    /// Whether a node's heartbeats arrive and its data connection is open. Always true for this node.
    package func reaches(_ other: NodeID) -> Bool { other == node || peers[other]?.isReached ?? false }

    package var states: NodeStates { NodeStates(shard: self) }

    package var failureTimeout: Interval { configuration.failureTimeout }

    /// Whether a node's heartbeats are arriving. Always true for this node.
    package func isUp(_ other: NodeID) -> Bool { other == node || peers[other]?.isUp ?? false }

    /// Whether the process of another node has certainly ended; see `AbsenceDetector`.
    package func hasEnded(_ peer: NodeID) -> Bool { peers[peer]?.liveness == .ended }

    /// The nodes that are up, including this one, ascending.
    package var liveNodes: [NodeID] { ([node] + peerNodes.filter { peers[$0]?.isUp ?? false }).sorted() }

    /// Returns a node's data directory according to the local metadata, or else the cluster's initial configuration.
    package func registeredDirectory(of node: NodeID) -> DirectoryID? {
        if let directoryID = topology.directoryID(of: node) { return directoryID }
        return topology.isForgotten(node) ? nil : initialMembers.first { $0.node == node }?.directoryID
    }

    /// The cluster's nodes according to its initial configuration and the local metadata, sorted.
    package var clusterMembers: [NodeID] {
        let initialNodes = initialMembers.map(\.node).filter { !topology.isForgotten($0) }
        return Set(initialNodes + topology.members).sorted()
    }

    func isMetadataMember(_ peer: NodeID) -> Bool { replicas[.topology]?.descriptor.member(peer) != nil }

    // MARK: Members

    /// Whether a node's last connection used the data directory in the group's configuration; false if it had none.
    func isMember(_ node: NodeID, of replica: Replica) -> Bool {
        guard let member = replica.descriptor.member(node), let directoryID = peers[node]?.directoryID else {
            return false
        }
        return member.directoryID == directoryID || planted(.emptyStoreVotes)
    }

    func isReachable(_ node: NodeID, of replica: Replica) -> Bool {
        peers[node]?.isLinked ?? false && isMember(node, of: replica)
    }

    /// Whether the leader replicates to a node: either a member, or a member's node on a newly registered data
    /// directory. A queue replicates to such a new directory only during a membership change.
    func replicatesTo(_ peer: NodeID, _ replica: Replica) -> Bool {
        if isMember(peer, of: replica) { return true }
        guard let member = replica.descriptor.member(peer),
            let directoryID = peers[peer]?.directoryID, topology.directoryID(of: peer) == directoryID
        else { return false }
        return replica.group == .topology
            || replica.isReconciling
                && topology.queue(group: replica.group)?.replica(on: peer)?.since == member.since
    }

    func reachableVoters(of replica: Replica) -> [NodeID] {
        replica.raft.configuration.voters.filter { $0 != node && isUp($0) && isReachable($0, of: replica) }
    }

    func isMajorityUp(_ replica: Replica) -> Bool {
        upVoters(of: replica, among: replica.raft.configuration.voters) >= replica.quorum
    }

    /// Counts the given voters that are up and not known to be on another data directory.
    func upVoters(of replica: Replica, among voters: [NodeID]) -> Int {
        voters.count { voter in
            guard voter != node else { return true }
            guard let peer = peers[voter], peer.isUp else { return false }
            return peer.directoryID == nil || isMember(voter, of: replica)
        }
    }
}
