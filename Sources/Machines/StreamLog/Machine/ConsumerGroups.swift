package import Primitives

package struct StreamSessionID: Hashable, Sendable {
    package let node: NodeID
    package let loop: UInt16
    package let incarnation: Incarnation
    package let number: UInt64

    package init(node: NodeID, loop: UInt16, incarnation: Incarnation, number: UInt64) {
        self.node = node
        self.loop = loop
        self.incarnation = incarnation
        self.number = number
    }
}

/// A member of a single active consumer group.
package struct StreamMember: Hashable, Sendable {
    package let session: StreamSessionID
    /// The consumer's number, which the gateway chooses and which is unique within the session.
    package let consumer: UInt64

    package init(session: StreamSessionID, consumer: UInt64) {
        self.session = session
        self.consumer = consumer
    }

    func encode(into writer: inout ByteWriter) {
        writer.write(session.node.rawValue)
        writer.write(session.loop)
        writer.write(session.incarnation.rawValue)
        writer.writeVarint(session.number)
        writer.writeVarint(consumer)
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        session = StreamSessionID(
            node: NodeID(try reader.read()), loop: try reader.read(), incarnation: Incarnation(try reader.read()),
            number: try reader.readVarint())
        consumer = try reader.readVarint()
    }
}

package struct StreamGroupStatus: Hashable, Sendable {
    /// Increases with every change of the status, across all groups of the stream. It is never 0.
    package var version: UInt64
    package var active: StreamMember
    /// Whether another member is to take over. The active one must stop reading and send `StreamCommand.release`.
    package var isHandingOver = false

    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(version)
        active.encode(into: &writer)
        writer.write(isHandingOver ? 1 : 0 as UInt8)
    }
}

extension StreamGroupStatus {
    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        self.init(
            version: try reader.readOffset(), active: try StreamMember(decoding: &reader),
            isHandingOver: try reader.readBool())
    }
}

/// The single active consumer groups of a stream.
///
/// In a plain stream, the oldest member is active. In partition `p` of a super stream, the active member is number `p`
/// modulo the member count, so that the partitions are spread over the consumers.
package struct ConsumerGroups: Sendable {
    package static let memberLimit = 16_384

    private struct Group {
        /// The members in the order in which they joined; never empty.
        var members: [StreamMember]
        var partition: UInt32?
        var status: StreamGroupStatus

        var preferredMember: StreamMember { members[Int(partition ?? 0) % members.count] }
    }

    private var groups: [Bytes: Group] = [:]
    package private(set) var memberCount = 0
    package private(set) var version: UInt64 = 0

    package func status(of group: String) -> StreamGroupStatus? { groups[Bytes(group)]?.status }

    /// Returns false if the stream has too many members.
    mutating func join(_ name: Bytes, _ member: StreamMember, partition: UInt32?) -> Bool {
        guard memberCount < ConsumerGroups.memberLimit else { return false }
        if let group = groups[name] {
            guard !group.members.contains(member) else { return true }
            groups[name]?.members.append(member)
            rebalance(name)
        } else {
            version += 1
            let status = StreamGroupStatus(version: version, active: member)
            groups[name] = Group(members: [member], partition: partition, status: status)
        }
        memberCount += 1
        return true
    }

    mutating func leave(_ name: Bytes, where isLeaving: (StreamMember) -> Bool) {
        guard let members = groups[name]?.members else { return }
        let remainingMembers = members.filter { !isLeaving($0) }
        memberCount -= members.count - remainingMembers.count
        guard !remainingMembers.isEmpty else {
            groups[name] = nil
            return
        }
        groups[name]?.members = remainingMembers
        rebalance(name)
    }

    mutating func endSession(_ session: StreamSessionID) {
        let joinedGroups = groups.filter { $0.value.members.contains { $0.session == session } }
        for name in joinedGroups.keys.sorted(by: { $0.precedes($1) }) { leave(name) { $0.session == session } }
    }

    mutating func release(_ name: Bytes, by member: StreamMember) {
        guard let group = groups[name], group.status.isHandingOver, group.status.active == member else { return }
        setStatus(group.preferredMember, isHandingOver: false, in: name)
    }

    /// Activates the preferred member or starts a handover. A handover is never cancelled, because the active member
    /// may have stopped already.
    private mutating func rebalance(_ name: Bytes) {
        guard let group = groups[name] else { return }
        if !group.members.contains(group.status.active) {
            setStatus(group.preferredMember, isHandingOver: false, in: name)
        } else if group.preferredMember != group.status.active && !group.status.isHandingOver {
            setStatus(group.status.active, isHandingOver: true, in: name)
        }
    }

    private mutating func setStatus(_ active: StreamMember, isHandingOver: Bool, in name: Bytes) {
        invariant(groups[name]?.members.contains(active) ?? false, "the active consumer is a member of its group")
        version += 1
        groups[name]?.status = StreamGroupStatus(version: version, active: active, isHandingOver: isHandingOver)
    }

    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(version)
        writer.writeVarint(UInt64(groups.count))
        for (name, group) in groups.sorted(by: { $0.key.precedes($1.key) }) {
            writer.writeLengthPrefixed(name)
            writer.writeVarint(UInt64(group.members.count))
            for member in group.members { member.encode(into: &writer) }
            writer.writeOptionalVarint(group.partition.map { UInt64($0) })
            group.status.encode(into: &writer)
        }
    }

    mutating func restore(from reader: inout ByteReader) throws(DecodingFailure) {
        version = try reader.readOffset()
        for _ in 0..<(try reader.readVarint()) {
            let name = Bytes(try reader.readName())
            let group = Group(
                members: try reader.readList { reader throws(DecodingFailure) in try StreamMember(decoding: &reader) },
                partition: try reader.readOptionalVarint().map { UInt32(clamping: $0) },
                status: try StreamGroupStatus(decoding: &reader))
            memberCount += group.members.count
            guard group.members.contains(group.status.active), memberCount <= ConsumerGroups.memberLimit,
                groups.updateValue(group, forKey: name) == nil
            else { throw .invalid("consumer group") }
        }
    }
}
