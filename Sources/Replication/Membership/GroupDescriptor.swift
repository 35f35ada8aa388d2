import LogStore
package import Primitives
import Raft

/// The members of a group. A `group created` record says who they were first, written before the replica speaks; each
/// configuration entry who they are from then on.
package struct GroupDescriptor: Hashable, Sendable {
    /// What a member is there for.
    package enum Role: UInt8, Hashable, Sendable {
        /// Counts in every quorum.
        case voter = 1
        /// Gets the log and counts for nothing.
        case learner = 2
    }

    /// A member is a node on one data directory: a node with another store is not that member.
    package struct Member: Hashable, Sendable {
        /// The node.
        package var node: NodeID
        /// Its data directory.
        package var store: StoreID
        /// Which of the copies that the node has had; see `QueueCopy.since`.
        package var since: UInt64
        /// What it is there for.
        package var role: Role

        /// A node on a data directory.
        package init(node: NodeID, store: StoreID, since: UInt64 = 0, role: Role = .voter) {
            self.node = node
            self.store = store
            self.since = since
            self.role = role
        }

        /// Whether it is the same copy, whatever it is there for.
        func isSame(as other: Member) -> Bool { node == other.node && store == other.store && since == other.since }
    }

    /// Voters of one group at most, and so nodes of a cluster: each of them votes on its metadata.
    package static let voterLimit = RaftLimits.voters

    /// Sorted by node.
    package var members: [Member]
    /// The node that should lead first.
    package var preferredLeader: NodeID
    /// Of the queue's members (`QueueRecord.membershipRevision`): metadata that know of an older one say nothing about
    /// the group. In the record of a replica's creation it is the copy's `Member.since`.
    package var revision: UInt64
    /// The group ends with its only member's process: nothing of it has to be on the disk, and what is there means
    /// nothing to the next start.
    package var isVolatile: Bool
    /// The state machine of the group. Only the record of the group's creation is consulted for it. The descriptors of
    /// the metadata group have the default; see `kind(of:)`.
    package var kind: GroupKind

    /// Members in any order, each node once, 1 to `voterLimit` of them voters.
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

    /// The kind of the group that was created with this descriptor.
    func kind(of group: GroupID) -> GroupKind { group == .topology ? .metadata : kind }

    /// The member on a node; nil when it has none.
    package func member(_ node: NodeID) -> Member? {
        for member in members where member.node == node { return member }
        return nil
    }

    /// The core's view of it from a member: one on that node with another store, or another copy, is none that the core
    /// could be.
    func configuration(for own: Member) -> RaftConfiguration {
        let known = members.filter { $0.node != own.node || $0.isSame(as: own) }
        return RaftConfiguration(
            voters: known.filter { $0.role == .voter }.map(\.node),
            learners: known.filter { $0.role == .learner }.map(\.node))
    }
}

extension GroupDescriptor {
    /// Version 1, when all members are voters: u8 version, u16 preferred leader, u8 count, then u16 node and u64 high,
    /// u64 low of the store for each member. Version 2: behind each store a u8 role. Version 3: as 1, of a volatile
    /// group. Version 4: as 2, with the u64 revision behind the preferred leader and u64 `since` behind each role.
    /// Version 5: u8 version, u8 kind, then a descriptor of version 1 to 4. Queues and the metadata never use version
    /// 5, so earlier releases can read their descriptors.
    package func encoded() -> Bytes {
        let isRevised = revision > 0
        let hasRoles = isRevised || members.contains { $0.role != .voter }
        var writer = ByteWriter(capacity: 16 + members.count * 27)
        if kind != .queue {
            writer.write(UInt8(5))
            writer.write(kind.rawValue)
        }
        writer.write(UInt8(isVolatile ? 3 : isRevised ? 4 : hasRoles ? 2 : 1))
        writer.write(preferredLeader.rawValue)
        if isRevised { writer.write(revision) }
        writer.write(UInt8(members.count))
        for member in members {
            writer.write(member.node.rawValue)
            writer.write(store: member.store)
            if hasRoles { writer.write(member.role.rawValue) }
            if isRevised { writer.write(member.since) }
        }
        return writer.take()
    }

    /// - Throws: `DecodingFailure` for another version, a count outside of the bounds or a node named twice.
    package init(decoding bytes: Bytes) throws(DecodingFailure) {
        self = try bytes.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            return try GroupDescriptor(decoding: &reader)
        }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        var version = try reader.read(UInt8.self)
        var kind = GroupKind.queue
        if version == 5 {
            kind = GroupKind(try reader.read())
            guard kind != .queue, kind != .metadata else { throw .invalid("group kind") }
            version = try reader.read()
        }
        guard (1...4).contains(version) else { throw .invalid("descriptor version") }
        let preferred = NodeID(try reader.read(UInt16.self))
        let revision = version == 4 ? try reader.read(UInt64.self) : 0
        guard revision <= CounterBound.stored, version != 4 || revision > 0 else { throw .invalid("revision") }
        let count = Int(try reader.read(UInt8.self))
        guard (1...RaftLimits.members).contains(count) else { throw .invalid("member count") }
        var members: [Member] = []
        for _ in 0..<count {
            let node = NodeID(try reader.read(UInt16.self))
            let store = try reader.readStore()
            let role = try version == 2 || version == 4 ? Role(rawValue: reader.read()) : Role.voter
            guard let role, !members.contains(where: { $0.node == node }) else { throw .invalid("member") }
            let since = try version == 4 ? reader.read(UInt64.self) : 0
            guard since <= CounterBound.stored else { throw .invalid("member") }
            members.append(Member(node: node, store: store, since: since, role: role))
        }
        let voters = members.count { $0.role == .voter }
        guard (1...RaftLimits.voters).contains(voters), count - voters <= RaftLimits.members - RaftLimits.voters else {
            throw .invalid("voter count")
        }
        guard version != 3 || count == 1 else { throw .invalid("volatile group") }
        self.init(
            members: members, preferredLeader: preferred, revision: revision, isVolatile: version == 3, kind: kind)
    }
}

extension RecoveredGroup {
    /// Whether the group ended with the process that wrote it.
    var isVolatile: Bool { created.flatMap { try? GroupDescriptor(decoding: $0) }?.isVolatile ?? false }
}
