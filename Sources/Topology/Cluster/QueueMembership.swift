package import Primitives

/// A copy of a queue on a node.
package struct QueueCopy: Hashable, Sendable {
    /// Where it is.
    package var node: NodeID
    /// The revision of the members that the node came with; 0 for those of the queue's declaration. A node that left
    /// and came back has forgotten what its first copy promised: the two are different members of the group.
    package var since: UInt64
    /// The node should have it no more, and keeps it until the group goes on without it.
    package var isLeaving: Bool

    /// Names a copy.
    package init(node: NodeID, since: UInt64, isLeaving: Bool = false) {
        self.node = node
        self.since = since
        self.isLeaving = isLeaving
    }
}

/// Who has a quorum queue, once that is another matter than its declaration.
package struct QueueMembership: Hashable, Sendable {
    /// Grows with each change of the queue's members: what is known of an older one says nothing of a newer one.
    package var revision: UInt64
    /// One of the members; it leads where that can be.
    package var preferredLeader: NodeID
    /// Sorted by node, each once; 1 to 7 of them are not leaving: the members.
    package var copies: [QueueCopy]

    /// The nodes that should have the queue, sorted.
    package var members: [NodeID] { copies.filter { !$0.isLeaving }.map(\.node) }
    /// The nodes that still have it and should not, sorted.
    package var leaving: [NodeID] { copies.filter(\.isLeaving).map(\.node) }
}

extension QueueRecord {
    /// Grows with each change of its members; 0 as long as they are those of its declaration.
    package var membershipRevision: UInt64 { membership?.revision ?? 0 }

    /// The nodes that should have the queue, sorted; of a transient queue its owner alone.
    package var members: [NodeID] {
        if let membership { return membership.members }
        switch declaration.placement {
        case .quorum(let members, _): return members
        case .transient(let owner, _, _): return [owner]
        }
    }

    /// The node that leads where that can be.
    package var preferredLeader: NodeID {
        if let membership { return membership.preferredLeader }
        switch declaration.placement {
        case .quorum(_, let leader): return leader
        case .transient(let owner, _, _): return owner
        }
    }

    /// Its members, and who has not left yet; sorted by node.
    package var copies: [QueueCopy] { membership?.copies ?? members.map { QueueCopy(node: $0, since: 0) } }

    /// The copy on a node; nil when it has none.
    package func copy(on node: NodeID) -> QueueCopy? { copies.first { $0.node == node } }
}

extension QueueMembership {
    func encode(into writer: inout ByteWriter) {
        writer.write(revision)
        writer.write(preferredLeader.rawValue)
        writer.writeVarint(UInt64(copies.count))
        for copy in copies {
            writer.write(copy.node.rawValue)
            writer.write(copy.since)
            writer.write(flag: copy.isLeaving)
        }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        revision = try reader.read()
        preferredLeader = NodeID(try reader.read())
        copies = []
        for _ in 0..<(try reader.readCount(limit: TopologyLimit.members)) {
            copies.append(
                QueueCopy(node: NodeID(try reader.read()), since: try reader.read(), isLeaving: try reader.readFlag()))
        }
        guard revision <= CounterBound.stored, copies.allSatisfy({ $0.since <= revision }),
            zip(copies, copies.dropFirst()).allSatisfy({ $0.node < $1.node }), members.contains(preferredLeader)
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
    /// Sorted, none twice.
    mutating func readNodes() throws(DecodingFailure) -> [NodeID] {
        var nodes: [NodeID] = []
        for _ in 0..<(try readCount(limit: TopologyLimit.members)) { nodes.append(NodeID(try read())) }
        guard zip(nodes, nodes.dropFirst()).allSatisfy({ $0 < $1 }) else { throw .invalid("nodes") }
        return nodes
    }
}
