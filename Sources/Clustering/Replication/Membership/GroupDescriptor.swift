import LogStore
package import Primitives
import Raft
import Topology

/// A group's membership configuration. The initial one is stored in the `group created` record, which is written before
/// the replica sends any message. Each later one is stored in a configuration entry.
package struct GroupDescriptor: Hashable, Sendable {
    package enum Role: UInt8, Hashable, Sendable {
        /// A voter counts in every quorum.
        case voter = 1
        /// A learner receives the log, but counts in no quorum.
        case learner = 2
    }

    /// A node together with one data directory. The same node with another directory is a different member.
    package struct Member: Hashable, Sendable {
        package var node: NodeID
        package var directoryID: DirectoryID
        /// The membership revision that added this replica; see `QueueReplica.since`.
        package var since: UInt64
        package var role: Role

        package init(node: NodeID, directoryID: DirectoryID, since: UInt64 = 0, role: Role = .voter) {
            self.node = node
            self.directoryID = directoryID
            self.since = since
            self.role = role
        }

        /// Whether both are the same replica, regardless of role.
        func isSame(as other: Member) -> Bool {
            node == other.node && directoryID == other.directoryID && since == other.since
        }
    }

    package static let voterLimit = RaftLimits.voters
    /// The maximum number of members in a group. All nodes of a cluster are members of the metadata group.
    package static let nodeLimit = TopologyLimit.nodes

    /// The group's members, sorted by node.
    package var members: [Member]
    package var preferredLeader: NodeID
    /// The version number of the queue's member list. Cluster metadata with a lower number is stale for this group. In
    /// a replica's creation record, this is the version that added the replica.
    package var revision: UInt64
    /// Whether the group ends with the process of its only member. Its records need not be durable, and are ignored
    /// after a restart.
    package var isVolatile: Bool
    /// The group's type of state machine. Only the value in the group's creation record counts, and the metadata group
    /// ignores it; see `kind(of:)`.
    package var kind: GroupKind

    /// `members` may be in any order. It must name each node at most once, and have 1 to `voterLimit` voters.
    package init(
        members: [Member], preferredLeader: NodeID, revision: UInt64 = 0, isVolatile: Bool = false,
        kind: GroupKind = .queue
    ) {
        precondition(kind != .metadata, "the id of the metadata group implies its kind")
        precondition(!isVolatile || members.count == 1)
        self.revision = revision
        self.members = members.sorted { $0.node < $1.node }
        self.preferredLeader = preferredLeader
        self.isVolatile = isVolatile
        self.kind = kind
    }

    func kind(of group: GroupID) -> GroupKind { group == .topology ? .metadata : kind }

    package func member(_ node: NodeID) -> Member? {
        for member in members where member.node == node { return member }
        return nil
    }

    /// Returns the Raft configuration for the local replica `own`. A different member on the same node, such as its old
    /// disk, is omitted: the Raft core knows only node IDs, and would mistake that member for itself.
    func configuration(for own: Member) -> RaftConfiguration {
        let relevantMembers = members.filter { $0.node != own.node || $0.isSame(as: own) }
        return RaftConfiguration(
            voters: relevantMembers.filter { $0.role == .voter }.map(\.node),
            learners: relevantMembers.filter { $0.role == .learner }.map(\.node),
            hasFormerSelf: member(own.node).map { $0.role == .voter && !$0.isSame(as: own) } ?? false)
    }
}

extension GroupDescriptor {
    private enum Version {
        static let votersOnly: UInt8 = 1
        static let withRoles: UInt8 = 2
        static let volatile: UInt8 = 3
        static let withRevisions: UInt8 = 4
        static let kindPrefix: UInt8 = 5
    }

    /// Encodes the descriptor in one of these versions:
    /// - 1, if all members are voters: u8 version, u16 preferred leader, u8 count, then for each member the u16 node
    ///   and the directory ID (u64 high, u64 low).
    /// - 2: like 1, with a u8 role after each directory ID.
    /// - 3: like 1, for a volatile (non-durable) group.
    /// - 4: like 2, with the u64 revision after the preferred leader and a u64 `since` after each role.
    /// - 5: u8 version, u8 kind, then a descriptor of version 1 to 4. Queues and the metadata never use version 5, so
    ///   earlier releases can read their descriptors.
    package func encoded() -> Bytes {
        let hasRevision = revision > 0
        let hasRoles = hasRevision || members.contains { $0.role != .voter }
        var writer = ByteWriter(capacity: 16 + members.count * 27)
        if kind != .queue {
            writer.write(Version.kindPrefix)
            writer.write(kind.rawValue)
        }
        let durableVersion = hasRevision ? Version.withRevisions : hasRoles ? Version.withRoles : Version.votersOnly
        writer.write(isVolatile ? Version.volatile : durableVersion)
        writer.write(preferredLeader.rawValue)
        if hasRevision { writer.write(revision) }
        writer.write(UInt8(members.count))
        for member in members {
            writer.write(member.node.rawValue)
            writer.write(directoryID: member.directoryID)
            if hasRoles { writer.write(member.role.rawValue) }
            if hasRevision { writer.write(member.since) }
        }
        return writer.take()
    }

    /// - Throws: `DecodingFailure` for truncated input, an unknown version, a value out of range or a duplicate node.
    package init(decoding bytes: Bytes) throws(DecodingFailure) {
        self = try bytes.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            return try GroupDescriptor(decoding: &reader)
        }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        var version = try reader.read(UInt8.self)
        var kind = GroupKind.queue
        if version == Version.kindPrefix {
            kind = GroupKind(try reader.read())
            guard kind != .queue, kind != .metadata else { throw .invalid("group kind") }
            version = try reader.read()
        }
        guard (1...Version.withRevisions).contains(version) else { throw .invalid("descriptor version") }
        let hasRevision = version == Version.withRevisions
        let isVolatile = version == Version.volatile
        let preferred = NodeID(try reader.read(UInt16.self))
        let revision = hasRevision ? try reader.read(UInt64.self) : 0
        guard revision <= CounterBound.stored, !hasRevision || revision > 0 else { throw .invalid("revision") }
        let count = Int(try reader.read(UInt8.self))
        guard (1...GroupDescriptor.nodeLimit).contains(count) else { throw .invalid("member count") }
        var members: [Member] = []
        for _ in 0..<count {
            let node = NodeID(try reader.read(UInt16.self))
            let directoryID = try reader.readDirectoryID()
            let role = try version == Version.withRoles || hasRevision ? Role(rawValue: reader.read()) : Role.voter
            guard let role, !members.contains(where: { $0.node == node }) else { throw .invalid("member") }
            let since = try hasRevision ? reader.read(UInt64.self) : 0
            guard since <= CounterBound.stored else { throw .invalid("member") }
            members.append(Member(node: node, directoryID: directoryID, since: since, role: role))
        }
        let voters = members.count { $0.role == .voter }
        guard (1...RaftLimits.voters).contains(voters), count - voters <= RaftLimits.learners else {
            throw .invalid("voter count")
        }
        guard !isVolatile || count == 1 else { throw .invalid("volatile group") }
        self.init(members: members, preferredLeader: preferred, revision: revision, isVolatile: isVolatile, kind: kind)
    }
}

extension RecoveredGroup {
    /// Whether the recovered group is non-durable, and so must be discarded after a restart.
    var isVolatile: Bool { created.flatMap { try? GroupDescriptor(decoding: $0) }?.isVolatile ?? false }
}
