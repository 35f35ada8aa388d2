package import Primitives

/// The other nodes: what is known of each, and what it is to be sent.
struct Peers {
    /// In order.
    private(set) var nodes: [NodeID] = []
    private var states = NodeMap<PeerState>()
    private(set) var outboxes = NodeMap<OutboxBox>()
    /// The cluster's nodes, or where they are, changed since the shell last looked.
    var haveChanged = true

    /// Nil for a node that is no peer.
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
    /// All other nodes of the cluster, in order; those that are configured while it is not known.
    package var peerNodes: [NodeID] { peers.nodes }
}
