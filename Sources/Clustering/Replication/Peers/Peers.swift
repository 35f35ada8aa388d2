package import Primitives

/// The state and the outbox of every other node.
struct Peers {
    /// The other nodes, sorted by ID.
    private(set) var nodes: [NodeID] = []
    private var states = NodeMap<PeerState>()
    private(set) var outboxes = NodeMap<OutboxBox>()
    /// Whether the cluster's nodes or their addresses have changed since `ReplicationNode` last updated the peer links.
    var haveChanged = true

    subscript(node: NodeID) -> PeerState? {
        get { states[node] }
        _modify { yield &states[node] }
    }

    mutating func add(_ node: NodeID) {
        states[node] = PeerState()
        outboxes[node] = OutboxBox()
        nodes = (nodes + [node]).sorted()
    }

    mutating func remove(_ node: NodeID) {
        states[node] = nil
        outboxes[node] = nil
        nodes.removeAll { $0 == node }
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
