import PeerLink
import Primitives

/// The state and the outbox of every other node.
final class Peers {
    /// The other nodes, sorted by ID.
    private(set) var nodes: [NodeID] = []
    private var states = NodeMap<PeerState>()
    private var outboxes = NodeMap<OutboxBox>()
    /// Whether the cluster's nodes or their addresses have changed since `ReplicationNode` last updated the peer links.
    private var haveChanged = true
    /// The nodes that were removed since then. The same tick may have added them again, without their state.
    private var removed: Set<NodeID> = []
    /// The members of all groups that this shard has hosted since it started, apart from the metadata group.
    private(set) var groupMembers: Set<NodeID> = []

    /// Whether the cluster has more nodes than a group can have voters.
    var isLargeCluster: Bool { nodes.count >= GroupDescriptor.voterLimit }

    subscript(node: NodeID) -> PeerState? { states[node] }

    /// A peer's node ID, data directory ID and start counter, as announced on its newest connection.
    func process(on peer: NodeID) -> PeerIdentity? {
        guard let directoryID = states[peer]?.directoryID, let incarnation = states[peer]?.process else { return nil }
        return PeerIdentity(node: peer, directoryID: directoryID, incarnation: incarnation)
    }

    /// Whether a peer is connected, and has passed the check for rolled-back or diverged data or needs no such check.
    func hasAdmitted(_ peer: NodeID) -> Bool { states[peer]?.isAdmitted ?? false }

    func add(_ node: NodeID) {
        states[node] = PeerState()
        outboxes[node] = OutboxBox()
        nodes = (nodes + [node]).sorted()
    }

    func noteMembers(of replica: Replica) {
        guard replica.group != .topology else { return }
        for member in replica.descriptor.members { groupMembers.insert(member.node) }
    }

    func remove(_ node: NodeID) {
        states[node] = nil
        outboxes[node] = nil
        nodes.removeAll { $0 == node }
        removed.insert(node)
    }

    func apply(_ event: PeerState.Event, to peer: NodeID, now: Instant) { states[peer]?.apply(event, now: now) }
    func record(_ evidence: PeerState.Standing.Evidence, about peer: NodeID) { states[peer]?.standing.apply(evidence) }
    func copyStanding(_ standing: PeerState.Standing, of peer: NodeID) { states[peer]?.standing = standing }
    func setBackedUp(_ peer: NodeID, _ isBackedUp: Bool) { states[peer]?.isBackedUp = isBackedUp }
    func giveAppendsPriority(_ isGiven: Bool, to peer: NodeID) { states[peer]?.appendsHavePriority = isGiven }
    func setFailureTimeout(_ timeout: Interval, of peer: NodeID) { states[peer]?.failureTimeout = timeout }

    // MARK: Peer links

    func setNeedsNewLinks() { haveChanged = true }

    /// If the links need an update, returns the peers that were not removed since the last one. Connections to all
    /// others must be closed, even to a node that is a peer again: it counts as down until it has a new connection.
    func takeKeptPeers() -> [NodeID]? {
        guard haveChanged else { return nil }
        defer { (haveChanged, removed) = (false, []) }
        return nodes.filter { !removed.contains($0) }
    }

    /// Queues a message for the end of the tick. It is dropped if the node is no peer.
    func send(
        _ kind: PeerMessageKind, group: GroupID, to peer: NodeID, sizeHint: Int = 64,
        _ content: (inout ByteWriter) -> Void
    ) {
        outboxes[peer]?.outbox.append(kind, group: group, sizeHint: sizeHint, content)
    }

    func queuedBytes(for peer: NodeID) -> Int { outboxes[peer]?.outbox.byteCount ?? 0 }
    func hasShardMessages(for peer: NodeID) -> Bool { outboxes[peer]?.outbox.hasShardMessages ?? false }
    func takePayloads(for peer: NodeID) -> [Bytes] { outboxes[peer]?.outbox.take() ?? [] }
}

/// A peer's outbox behind a reference, so that it is written to in place.
private final class OutboxBox {
    var outbox = PeerOutbox()
}
