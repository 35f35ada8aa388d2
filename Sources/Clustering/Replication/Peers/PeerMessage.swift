package import Primitives

/// The type of a message in a peer payload. A payload is a sequence of messages, each encoded as:
///
///     u8 kind, u64 group, u32 length, content
///
/// The peer link has checked the payload's CRC32C; lengths are still never trusted.
package enum PeerMessageKind: UInt8, Sendable {
    /// A `RaftMessage`. An append is followed by its encoded entries.
    case raft = 1
    /// A `ClientMessage` from a client's node to the queue's leader.
    case client = 2
    /// A `LeaderMessage` from a queue's leader for clients on the receiver's first event loop.
    case leader = 3
    /// Commands for the metadata leader, encoded as an entry's command headers.
    case topologyCommands = 4
    /// The groups, with their terms, that the sender believes the receiver leads: (u64 group, u64 term) each.
    case leadershipRequest = 5
    /// The groups of a `leadershipRequest` that the sender does not lead, in the same format.
    case leadershipDenial = 6
    /// Messages such as alarms, usage, requests and direct replies, for the client-facing layer of event loop 0.
    case gateway = 7
    case snapshot = 8
    /// Requests entries that the sender's disk lost: (u64 index, u64 term) each. Term 0 means known to be committed.
    case repairRequest = 9
    /// The response to `repairRequest`: the requested entries that the sender has, encoded.
    case repair = 10
    /// A queue leader's message for clients on any event loop but the first: the u16 loop number, then the message.
    case leaderToLoop = 11
    /// Messages for the client-facing layer of any event loop but the first: the u16 loop number, then the messages.
    case gatewayToLoop = 12
    /// The queues that the sender leads and the receiver has no replica of, in the format of `leadershipRequest`. An
    /// empty list asks the receiver to hand back the groups whose preferred leader is the sender.
    case leaderAnnouncement = 13
    /// Requests the last index and term of each log; no content.
    case logEndsRequest = 14
    /// The response to `logEndsRequest`: a `LogEnd` for each durable group.
    case logEnds = 15
    /// A u64 query ID and a u64 metadata index. Zero requests the leader's applied index. Otherwise the receiver
    /// responds once it has applied the index.
    case metadataRequest = 16
    /// The response to `metadataRequest`: the u64 query ID and a u64 index that the sender has applied.
    case metadataAnswer = 17
    /// Asks whether the receiver gets a node's heartbeats: u16 node ID, u8 0.
    case absenceRequest = 18
    /// The response to `absenceRequest`: the u16 node ID, and a u8 that is 1 if the sender gets its heartbeats.
    case absenceAnswer = 19
    /// The nodes that are up and connected to the sender, a u16 each.
    case reachableNodes = 20
    /// The sender's list of each node's past starts (`StartHistoryMessage`), used to detect a restore from a backup.
    case startHistories = 21
    /// A u64 sequence number that keeps messages on the worker shards' connections from overtaking those on the main
    /// connection; see `PeerLinkMarks`. Sent only to a node with the same number of workers.
    case mark = 22
    /// The u64 number of a worker that is opening its connection to the receiver. Sent over the main connection, to a
    /// node that has the same number of workers.
    case workerConnection = 23
    /// A `CountReport`, with which nodes witness each other after a reboot.
    case counts = 24
    /// A client waits for the group, and the sender finds its leader late: u16 node ID. See `LateLeaders`.
    case electionRequest = 25

    /// The kind of the `MachineService` that receives the message; nil if the shard handles it.
    var groupKind: GroupKind? { self == .client || self == .leader || self == .leaderToLoop ? .queue : nil }
}

package struct PeerOutbox: ~Copyable {
    private var writer = ByteWriter()
    private var completedPayloads: [Bytes] = []
    private var completedBytes = 0
    /// Whether the outbox holds a message for the peer's replication layer, and not only for its client-facing layer.
    private(set) var hasShardMessages = false

    /// A new payload is started at this size, so that the frames of the peer link stay small.
    private static let payloadLimit = 1 << 20
    private static let largeMessage = 32 << 10

    package init() {}

    package var isEmpty: Bool { writer.isEmpty && completedPayloads.isEmpty }

    package var byteCount: Int { completedBytes + writer.count }

    /// Appends the message that `content` writes. `sizeHint` is its expected size in bytes.
    package mutating func append(
        _ kind: PeerMessageKind, group: GroupID, sizeHint: Int = 64, _ content: (inout ByteWriter) -> Void
    ) {
        // A large message gets its own payload. A growing buffer would copy it, as would a receiver that keeps it.
        if sizeHint >= PeerOutbox.largeMessage { closePayload() }
        if writer.isEmpty { writer = ByteWriter(capacity: max(4_096, sizeHint + 64)) }
        if kind != .gateway && kind != .gatewayToLoop { hasShardMessages = true }
        writer.write(kind.rawValue)
        writer.write(group.rawValue)
        writer.write(UInt32(0))
        let start = writer.count
        content(&writer)
        writer.overwrite(at: start - 4, with: UInt32(writer.count - start))
        if writer.count >= PeerOutbox.payloadLimit || sizeHint >= PeerOutbox.largeMessage { closePayload() }
    }

    private mutating func closePayload() {
        guard !writer.isEmpty else { return }
        completedBytes += writer.count
        completedPayloads.append(writer.take())
    }

    package mutating func take() -> [Bytes] {
        closePayload()
        defer {
            completedPayloads = []
            completedBytes = 0
            hasShardMessages = false
        }
        return completedPayloads
    }
}

package struct PeerPayloadReader {
    private let payload: Bytes
    private var offset = 0

    package init(_ payload: Bytes) { self.payload = payload }

    /// The next message, nil at the end.
    ///
    /// - Throws: `DecodingFailure` if the message is malformed. The rest of the payload is then unreadable.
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

    static let headLength = 13
}

/// A peer message for a particular event loop: the loop's number and the content.
package struct LoopContent {
    package let loop: UInt16
    package let content: Bytes

    package init(decoding bytes: Bytes) throws(DecodingFailure) {
        loop = try bytes.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            return try reader.read()
        }
        content = bytes[2..<bytes.count]
    }
}
