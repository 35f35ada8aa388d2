package import Primitives

package struct QueueReplica: Hashable, Sendable {
    package var node: NodeID
    /// The membership revision at which the node joined; 0 for the initial members. A node that left and rejoined has
    /// lost the Raft state of its first replica, so the two replicas are different members of the group.
    package var since: UInt64
    /// The replica is being removed. The node keeps it until the Raft configuration no longer includes it.
    package var isLeaving: Bool
    /// The membership change has not finished, so the replica may still lack the data or a vote.
    package var isJoining: Bool

    package init(node: NodeID, since: UInt64, isLeaving: Bool = false, isJoining: Bool = false) {
        self.node = node
        self.since = since
        self.isLeaving = isLeaving
        self.isJoining = isJoining
    }
}

/// The replicas of a quorum queue whose membership has changed since its declaration.
package struct QueueMembership: Hashable, Sendable {
    /// Increases with each membership change. A report about one revision does not apply to a later one.
    package var revision: UInt64
    package var preferredLeader: NodeID
    /// Sorted by node, without duplicates. The 1 to 7 replicas that are not leaving are the members.
    package var replicas: [QueueReplica]

    /// The nodes that should have the queue, sorted.
    package var members: [NodeID] { replicas.filter { !$0.isLeaving }.map(\.node) }
    /// The nodes whose replicas are being removed, sorted.
    package var leaving: [NodeID] { replicas.filter(\.isLeaving).map(\.node) }
    /// Whether the queue's leader has reported the last change as finished.
    package var isSettled: Bool { !replicas.contains { $0.isLeaving || $0.isJoining } }
}

extension QueueRecord {
    /// Increases with each membership change; 0 before the first change.
    package var membershipRevision: UInt64 { membership?.revision ?? 0 }

    /// The nodes that should have the queue, sorted. For a transient queue, only its owner.
    package var members: [NodeID] {
        if let membership { return membership.members }
        switch declaration.placement {
        case .quorum(let members, _): return members
        case .transient(let owner, _, _): return [owner]
        }
    }

    package var preferredLeader: NodeID {
        if let membership { return membership.preferredLeader }
        switch declaration.placement {
        case .quorum(_, let leader): return leader
        case .transient(let owner, _, _): return owner
        }
    }

    /// All replicas, including those being removed, sorted by node.
    package var replicas: [QueueReplica] { membership?.replicas ?? members.map { QueueReplica(node: $0, since: 0) } }

    /// The nodes that have the data and a vote, sorted. During a change they differ from `members`.
    package var holders: [NodeID] {
        guard let replicas = membership?.replicas else { return members }
        let joinedReplicas = replicas.filter { !$0.isJoining }
        return (joinedReplicas.isEmpty ? replicas : joinedReplicas).map(\.node)
    }

    package func replica(on node: NodeID) -> QueueReplica? { replicas.first { $0.node == node } }
}

extension QueueMembership {
    func encode(into writer: inout ByteWriter) {
        writer.write(revision)
        writer.write(preferredLeader.rawValue)
        writer.writeVarint(UInt64(replicas.count))
        for replica in replicas {
            writer.write(replica.node.rawValue)
            writer.write(replica.since)
            writer.write(UInt8(replica.isLeaving ? 1 : 0) | (replica.isJoining ? 2 : 0))
        }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        revision = try reader.read()
        preferredLeader = NodeID(try reader.read())
        replicas = []
        for _ in 0..<(try reader.readCount(limit: TopologyLimit.members)) {
            let (node, since, flags) = (
                NodeID(try reader.read()), try reader.read(UInt64.self), try reader.read(UInt8.self)
            )
            guard flags < 4 else { throw .invalid("replica flags") }
            replicas.append(
                QueueReplica(node: node, since: since, isLeaving: flags & 1 != 0, isJoining: flags & 2 != 0))
        }
        guard revision <= CounterBound.stored, replicas.allSatisfy({ $0.since <= revision }),
            zip(replicas, replicas.dropFirst()).allSatisfy({ $0.node < $1.node }), members.contains(preferredLeader)
        else { throw .invalid("membership") }
    }
}

extension ByteWriter {
    mutating func write(nodes: [NodeID]) {
        writeVarint(UInt64(nodes.count))
        for node in nodes { write(node.rawValue) }
    }
}

extension ByteReader {
    /// Reads a list of nodes, which must be sorted and free of duplicates.
    mutating func readNodes() throws(DecodingFailure) -> [NodeID] {
        var nodes: [NodeID] = []
        for _ in 0..<(try readCount(limit: TopologyLimit.members)) { nodes.append(NodeID(try read())) }
        guard zip(nodes, nodes.dropFirst()).allSatisfy({ $0 < $1 }) else { throw .invalid("nodes") }
        return nodes
    }
}
