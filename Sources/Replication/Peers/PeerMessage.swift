package import Primitives

/// What one message in a peer payload is about. A payload holds any number of messages, one behind the other:
///
///     u8 kind, u64 group, u32 length, content
///
/// The link has checked the payload's CRC32C; lengths are still never trusted.
package enum PeerMessageKind: UInt8, Sendable {
    /// A `RaftMessage`; behind an append, its encoded entries.
    case raft = 1
    /// A `ClientMessage` from a gateway to the leader of the group.
    case client = 2
    /// A `LeaderMessage` from the leader of the group to the gateway of the receiver's first event loop.
    case leader = 3
    /// Topology commands for the leader of the topology group, as an entry's command headers.
    case topologyCommands = 4
    /// The groups, with their terms, that the sender believes the receiver leads: (u64 group, u64 term) each.
    case leadershipInquiry = 5
    /// The groups of an inquiry that the sender does not lead, in the same form.
    case leadershipDenial = 6
    /// From broker to broker, for the receiver's first event loop: alarms, usage, questions and direct replies.
    case gateway = 7
    /// A `SnapshotMessage`.
    case snapshot = 8
    /// Entries that the sender's disk lost: (u64 index, u64 term) each; term 0 for one known to be committed.
    case repairRequest = 9
    /// Encoded entries, as far as the sender has them.
    case repair = 10
    /// As `leader`, for another event loop: its number (u16) stands before the message.
    case leaderToLoop = 11
    /// As `gateway`, for another event loop: its number (u16) stands before the messages.
    case gatewayToLoop = 12
    /// Queues, with their terms, that the sender leads and the receiver has no copy of, in the form of an inquiry.
    /// Without any: the sender takes leaderships again.
    case leadershipNews = 13
    /// Asks how far the receiver's logs go; no content. Only to a node that knows `ClusterFeature.returningStores`.
    case logInquiry = 14
    /// The answer: for each group that lasts `LogEnd`.
    case logEnds = 15
    /// How far the metadata are: u64 question, u64 index, which is zero to ask the leader for it, and else one that the
    /// receiver is to have applied before it answers. Only to a node that knows `ClusterFeature.returningStores`.
    case metadataInquiry = 16
    /// The answer: u64 question, u64 index applied by the sender.
    case metadataAnswer = 17
    /// Asks whether the receiver hears a node: its number (u16), and u8 0. Only to a node that knows
    /// `ClusterFeature.returningStores`.
    case absenceInquiry = 18
    /// The answer: the node's number, and u8 1 when it is heard.
    case absenceAnswer = 19
    /// The nodes that the sender hears and is linked with, a u16 each. Sent only to a node that knows
    /// `ClusterFeature.partialPartitions`.
    case reachableNodes = 20
    /// A `HistoryMessage`. Sent only to a node that knows `ClusterFeature.storeHistories`.
    case storeHistories = 21
    /// A u64 that orders the workers' connections behind the main one; see `LinkMarks`. Sent only to a node that has
    /// announced the same number of workers.
    case mark = 22

    /// The kind of the `MachineService` that receives the message; nil if the shard handles it.
    var groupKind: GroupKind? { self == .client || self == .leader || self == .leaderToLoop ? .queue : nil }
}

/// Collects the messages of one loop tick for one peer.
package struct PeerOutbox: ~Copyable {
    private var writer = ByteWriter()
    private var closed: [Bytes] = []
    /// Bytes of `closed`.
    private var closedBytes = 0
    /// Whether it holds more than messages between gateways.
    private(set) var hasShardMessages = false

    /// Size at which a payload is closed, so that one link frame stays small.
    private static let payloadLimit = 1 << 20

    package init() {}

    package var isEmpty: Bool { writer.isEmpty && closed.isEmpty }

    package var byteCount: Int { closedBytes + writer.count }

    /// Appends one message; `content` writes it, `sizeHint` is what it is likely to take.
    package mutating func append(
        _ kind: PeerMessageKind, group: GroupID, sizeHint: Int = 64, _ content: (inout ByteWriter) -> Void
    ) {
        if writer.isEmpty { writer = ByteWriter(capacity: max(4_096, sizeHint + 64)) }
        if kind != .gateway && kind != .gatewayToLoop { hasShardMessages = true }
        writer.write(kind.rawValue)
        writer.write(group.rawValue)
        writer.write(UInt32(0))
        let start = writer.count
        content(&writer)
        writer.overwrite(at: start - 4, with: UInt32(writer.count - start))
        guard writer.count >= PeerOutbox.payloadLimit else { return }
        closedBytes += writer.count
        closed.append(writer.take())
    }

    /// The payloads of the tick; the outbox is empty afterwards.
    package mutating func take() -> [Bytes] {
        if !writer.isEmpty { closed.append(writer.take()) }
        defer {
            closed = []
            closedBytes = 0
            hasShardMessages = false
        }
        return closed
    }
}

/// Iterates the messages of a payload.
package struct PeerPayloadReader {
    private let payload: Bytes
    private var offset = 0

    package init(_ payload: Bytes) { self.payload = payload }

    /// The next message, nil at the end.
    ///
    /// - Throws: `DecodingFailure` when the payload is malformed; nothing behind that point can be read.
    package mutating func next() throws(DecodingFailure) -> (kind: PeerMessageKind, group: GroupID, content: Bytes)? {
        guard offset < payload.count else { return nil }
        let rest = payload[offset..<payload.count]
        let head = try rest.withUnsafeBytes { buffer throws(DecodingFailure) -> (PeerMessageKind, GroupID, Int) in
            var reader = ByteReader(buffer)
            guard let kind = PeerMessageKind(rawValue: try reader.read()) else { throw .invalid("peer message kind") }
            let group = GroupID(try reader.read(UInt64.self))
            let length = Int(try reader.read(UInt32.self))
            guard length <= reader.remaining else { throw .truncated }
            return (kind, group, length)
        }
        let start = offset + PeerPayloadReader.headLength
        offset = start + head.2
        return (head.0, head.1, payload[start..<offset])
    }

    private static let headLength = 13
}

/// What a `leaderToLoop` or `gatewayToLoop` holds.
package struct LoopContent {
    package let shard: UInt16
    package let content: Bytes

    package init(decoding bytes: Bytes) throws(DecodingFailure) {
        shard = try bytes.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            return try reader.read()
        }
        content = bytes[2..<bytes.count]
    }
}
