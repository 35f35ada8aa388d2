import PeerLink
package import Primitives

/// The state and the outbox of every other node.
struct Peers {
    /// The other nodes, sorted by ID.
    private(set) var nodes: [NodeID] = []
    private var states = NodeMap<PeerState>()
    private(set) var outboxes = NodeMap<OutboxBox>()
    /// Whether the cluster's nodes or their addresses have changed since `ReplicationNode` last updated the peer links.
    var haveChanged = true
    /// The nodes that were removed since then. The same tick may have added them again, without their state.
    var removed: Set<NodeID> = []
    /// The members of all groups that this shard has hosted since it started, apart from the metadata group.
    private(set) var groupMembers: Set<NodeID> = []

    /// Whether the cluster has more nodes than a group can have voters.
    var isLargeCluster: Bool { nodes.count >= GroupDescriptor.voterLimit }

    subscript(node: NodeID) -> PeerState? {
        get { states[node] }
        _modify { yield &states[node] }
    }

    /// A peer's node ID, data directory ID and start counter, as announced on its newest connection.
    func process(on peer: NodeID) -> PeerIdentity? {
        guard let directoryID = states[peer]?.directoryID, let incarnation = states[peer]?.process else { return nil }
        return PeerIdentity(node: peer, directoryID: directoryID, incarnation: incarnation)
    }

    /// Whether a peer is connected, and has passed the check for rolled-back or diverged data or needs no such check.
    func hasAdmitted(_ peer: NodeID) -> Bool { states[peer]?.isAdmitted ?? false }

    mutating func add(_ node: NodeID) {
        states[node] = PeerState()
        outboxes[node] = OutboxBox()
        nodes = (nodes + [node]).sorted()
    }

    mutating func noteMembers(of replica: Replica) {
        guard replica.group != .topology else { return }
        for member in replica.descriptor.members { groupMembers.insert(member.node) }
    }

    mutating func remove(_ node: NodeID) {
        states[node] = nil
        outboxes[node] = nil
        nodes.removeAll { $0 == node }
        removed.insert(node)
    }
}

/// A peer's outbox behind a reference, so that it is written to in place.
final class OutboxBox {
    var outbox = PeerOutbox()
}

extension Shard {
    /// The other nodes of the cluster, ascending. Until the membership is known, these are the configured nodes.
    package var peerNodes: [NodeID] { peers.nodes }
}
