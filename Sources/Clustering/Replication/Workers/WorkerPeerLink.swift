import PeerLink
import Primitives

/// Sequence numbers (*marks*) on the main connection to a peer. The main shard sends one after each tick's messages,
/// unless all of those were between the nodes' client-facing layers (gateways).
///
/// A worker's message may depend on an earlier one of its main shard: a vote for a new queue must follow the queue's
/// creation. But workers use separate connections. A worker therefore announces the last mark that its main shard sent,
/// and the receiver holds the worker's next messages until that mark has arrived on the main connection.
struct PeerLinkMarks: Equatable, Sendable {
    var sent: UInt64 = 0
    var received: UInt64 = 0

    static func decode(_ content: Bytes) throws(DecodingFailure) -> UInt64 {
        try content.withUnsafeBytes { buffer throws(DecodingFailure) in
            var reader = ByteReader(buffer)
            return try reader.read()
        }
    }
}

/// A worker shard's state for exchanging messages with one peer, directly or through the main shard.
struct WorkerPeerLink {
    /// The most received bytes that may wait for earlier messages on the main connection. Beyond it, the link is reset.
    private static let waitingLimit = 64 << 20

    /// Distinguishes this peer link from earlier ones to the same peer.
    let number: UInt64
    /// The target of the worker shard's own connection; nil if the main shard relays its messages.
    let route: PeerRoute?
    /// Whether the worker's own connection is still unopened, because it opens on first use.
    var isDormant: Bool
    var marks = PeerLinkMarks()
    /// Whether the connection that carries the worker's messages has more data than it can take.
    var isBackedUp = false
    /// The bytes passed to the main shard for relaying that it has not acknowledged yet.
    var relayedBytes = 0
    private var announcedMark: UInt64 = 0
    /// Received payloads wait until the main connection has delivered this sequence number. It starts at 1, so that the
    /// main shard first checks whether the peer was restored from a backup.
    private var awaitedMark: UInt64 = 1
    private var waitingPayloads = Ring<Bytes>()
    private var waitingBytes = 0

    init(number: UInt64, route: PeerRoute?) {
        self.number = number
        self.route = route
        isDormant = route != nil
    }

    /// Whether a payload only announces leaders. All nodes get announcements, so they do not open a dormant connection.
    /// They are relayed instead, and carry terms so that later messages can safely overtake them.
    static func onlyAnnouncesLeaders(_ payload: Bytes) -> Bool {
        var reader = PeerPayloadReader(payload)
        while let message = try? reader.next() {
            guard message.kind == .leaderAnnouncement, !message.content.isEmpty else { return false }
        }
        return true
    }

    /// Returns a payload to send ahead of the worker's messages. It makes the peer hold them until everything sent so
    /// far on the main connection has arrived. Returns nil if the last such payload still applies.
    mutating func takeMarkPayload() -> Bytes? {
        guard announcedMark < marks.sent else { return nil }
        announcedMark = marks.sent
        var outbox = PeerOutbox()
        outbox.append(.mark, group: .topology) { $0.write(announcedMark) }
        return outbox.take().first
    }

    /// Queues a payload of the worker's own connection. Returns false if too much is waiting.
    mutating func add(_ payload: Bytes) -> Bool {
        guard waitingBytes < Self.waitingLimit else { return false }
        waitingPayloads.append(payload)
        waitingBytes += payload.count
        return true
    }

    /// Returns the next received payload, once the messages that preceded it on the main connection have arrived.
    mutating func next() throws(DecodingFailure) -> Bytes? {
        while awaitedMark <= marks.received, let payload = waitingPayloads.popFirst() {
            waitingBytes -= payload.count
            var reader = PeerPayloadReader(payload)
            guard let first = try reader.next(), first.kind == .mark else { return payload }
            awaitedMark = max(awaitedMark, try PeerLinkMarks.decode(first.content))
        }
        return nil
    }
}
