package import Primitives

/// Tells a peer which past node starts the sender knows of, so that rolled-back disks are detected. It is the first
/// message on a connection, and is repeated on changes, when it may omit unchanged directories.
///
/// Encoding: u8 flags, then `StartHistories`. With flag 8, a roster follows: u64 term, u64 index, u8 count, u16 nodes.
/// With flag 64, a `ClusterEpoch` follows.
package struct StartHistoryMessage: Hashable, Sendable {
    /// The members of the metadata group according to the sender's log, and where that log ends.
    struct MemberList: Hashable, Sendable {
        var end: LogEnd
        var nodes: [NodeID]
    }

    package var startHistories: StartHistories
    /// Whether the sender's data may be outdated, so that it must not replicate yet.
    package var isUnverified = false
    /// Whether the sender suspects, from the connection handshake, that the receiver's data was rolled back.
    package var suspectsReceiver = false
    /// Tells the receiver to start over empty: its log diverged from the sender's, which has a majority without it.
    package var replacesReceiver = false
    var memberList: MemberList?
    var epoch = ClusterEpoch.first
    /// Whether `warren recover` was run on the sender's data directory, and the sender waits for the next epoch.
    var awaitsEpoch = false
    /// Whether the sender has never stored an entry, so that it may enter any epoch.
    var isEmpty = false

    package init(_ startHistories: StartHistories) { self.startHistories = startHistories }

    package func encode(into writer: inout ByteWriter) {
        let flags = [
            isUnverified, suspectsReceiver, replacesReceiver, memberList != nil, awaitsEpoch, isEmpty, !epoch.isFirst,
        ]
        writer.write(flags.reversed().reduce(UInt8(0)) { $0 << 1 | ($1 ? 1 : 0) })
        startHistories.encode(into: &writer)
        if let memberList {
            writer.write(memberList.end.term.rawValue)
            writer.write(memberList.end.index.rawValue)
            writer.write(UInt8(memberList.nodes.count))
            for node in memberList.nodes { writer.write(node.rawValue) }
        }
        if !epoch.isFirst { epoch.encode(into: &writer) }
    }

    package init(decoding content: Bytes) throws(DecodingFailure) {
        self = try content.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            let flags = try reader.read(UInt8.self)
            var message = StartHistoryMessage(try StartHistories(decoding: &reader))
            message.isUnverified = flags & 1 != 0
            message.suspectsReceiver = flags & 2 != 0
            message.replacesReceiver = flags & 4 != 0
            message.awaitsEpoch = flags & 16 != 0
            message.isEmpty = flags & 32 != 0
            if flags & 8 != 0 {
                let end = LogEnd(term: Term(try reader.read()), index: LogIndex(try reader.read()), mayLead: true)
                var memberList = MemberList(end: end, nodes: [])
                for _ in 0..<(try reader.read(UInt8.self)) { memberList.nodes.append(NodeID(try reader.read())) }
                message.memberList = memberList
            }
            if flags & 64 != 0 { message.epoch = try ClusterEpoch(decoding: &reader) }
            return message
        }
    }
}
